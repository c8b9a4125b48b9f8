//! The write-ahead journal, which makes batches durable before they are checkpointed into LMDB.
//!
//! An LMDB commit writes pages all over its file and syncs twice. The journal is preallocated,
//! so a batch costs one sequential write and one sync that has no metadata to flush.
//!
//! It has two halves. Batches fill one while the other is checkpointed; then they swap roles.
//!
//! # Invariants
//!
//! * J1: a batch is only overwritten once it is durable in the environment.
//! * J2: batches have consecutive numbers, and each is written after the one before is synced.
//!   So only the last batch can be torn by a crash; any other incomplete batch is damage.
//! * J4: every sector is sealed before the first batch is written, so zeros are damage. The
//!   checkpoint says whether that holds, because releases up to 0.5.0 fill a new file with zeros.
//!
//! # Limits
//!
//! The file has a fixed size: two halves of [`HALF_BYTES`].

use std::fs::{self, File};
use std::io::ErrorKind::{InvalidData, NotFound};
use std::io::Write;
use std::path::{Path, PathBuf};

use disk::Fault;
use disk::direct::DirectFile;
use disk::fault::OrFault;
use failpoints::CrashPoint;

use super::sector::{self, SECTOR_BYTES};
use crate::store::ReadFile;

/// The journal's file name in the environment's directory.
pub const FILE: &str = "journal";

/// The size of each half. It holds a few thousand small batches, about a second on a busy node.
const HALF_BYTES: usize = 2 << 20;

/// The number of sectors in each half.
pub(super) const HALF_SECTORS: usize = HALF_BYTES / SECTOR_BYTES;

/// The size of the file.
pub(super) const FILE_BYTES: usize = 2 * HALF_BYTES;

/// The journal, open for writing.
#[derive(Debug)]
pub(super) struct Journal {
    file: DirectFile,
    path: PathBuf,
    salt: u64,
    /// The half that is being filled, 0 or 1.
    half: usize,
    /// The first free sector of that half.
    free: usize,
}

impl Journal {
    /// Durably writes a journal without batches in `directory`. The checkpoint must say that the
    /// journal is idle, because a crash may leave any part of the file.
    pub(super) fn create(directory: &Path, salt: u64) -> Result<(), Fault> {
        let path = directory.join(FILE);
        let temporary = path.with_extension("tmp");
        let sectors = (0..2 * HALF_SECTORS).map(|number| sector::seal_unused(salt, number));
        let content = sectors.collect::<Vec<_>>().concat();

        // A new file avoids the bad blocks of the old one, but overwriting needs no free space.
        match overwrite(&temporary, &content) {
            Ok(()) => fs::rename(&temporary, &path).or_fault("replace journal", &path)?,
            Err(fault) if fault.is_disk_full() => {
                disk::file::remove_if_present(&temporary)?;
                overwrite(&path, &content)?;
            }
            Err(fault) => return Err(fault),
        }
        disk::file::sync_directory(directory)
    }

    /// Whether `read` returns the journal in `directory` with every sector sealed (J4).
    pub(super) fn is_intact(
        directory: &Path,
        salt: u64,
        read: &ReadFile<'_>,
    ) -> Result<bool, Fault> {
        let path = directory.join(FILE);
        let content = match read(&path) {
            Ok(content) => content,
            // The latter is a bad sector. Other errors say nothing about the file.
            Err(error) if matches!(error.kind(), NotFound | InvalidData) => return Ok(false),
            Err(error) => return Err(Fault::io("read journal", path, error)),
        };

        let is_sealed = |(number, bytes)| matches!(sector::open(salt, number, bytes), Ok(Some(_)));
        Ok(content.len() == FILE_BYTES && content.chunks(SECTOR_BYTES).enumerate().all(is_sealed))
    }

    /// Opens the journal in `directory`, which must be fully checkpointed.
    pub(super) fn open(directory: &Path, salt: u64) -> Result<Self, Fault> {
        let path = directory.join(FILE);
        let file = DirectFile::open(&path).or_fault("open journal", &path)?;
        Ok(Self { file, path, salt, half: 0, free: 0 })
    }

    /// Whether a batch of `bytes` fits into the current half.
    pub(super) fn has_space(&self, bytes: usize) -> bool {
        self.free + sector::sectors(bytes) <= HALF_SECTORS
    }

    /// Writes a batch and syncs it.
    pub(super) fn append(&mut self, number: u64, batch: &[u8]) -> Result<(), Fault> {
        assert!(self.has_space(batch.len()), "J1: the batch does not fit into the current half");
        let first = self.half * HALF_SECTORS + self.free;
        let sealed = sector::seal(self.salt, first, number, batch);
        let place = (first * SECTOR_BYTES) as u64;
        self.file.write_all_at(&sealed, place).or_fault("write journal", &self.path)?;
        CrashPoint::JournalWritten.reached();
        self.file.sync_data().or_fault("sync journal", &self.path)?;
        self.free += sealed.len() / SECTOR_BYTES;
        Ok(())
    }

    /// Continues in the other half, which must be checkpointed.
    pub(super) fn rotate(&mut self) {
        self.half = 1 - self.half;
        self.free = 0;
    }

    /// Continues from the start. Both halves must be checkpointed.
    pub(super) fn rewind(&mut self) {
        self.half = 0;
        self.free = 0;
    }
}

/// Gives the file this content and syncs it. An existing file keeps its blocks.
fn overwrite(path: &Path, content: &[u8]) -> Result<(), Fault> {
    let write = || {
        let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()
    };
    write().or_fault("create journal", path)
}
