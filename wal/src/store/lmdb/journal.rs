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
//!
//! # Limits
//!
//! The file has a fixed size: two halves of [`HALF_BYTES`].

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use disk::Fault;
use disk::direct::DirectFile;
use disk::fault::OrFault;
use failpoints::CrashPoint;

use super::base::Checkpoint;
use super::batch;
use super::recent::Generation;
use super::sector::{self, SECTOR_BYTES, Sector};

/// The journal's file name in the environment's directory.
const FILE: &str = "journal";

/// The size of each half. It holds a few thousand small batches, about a second on a busy node.
const HALF_BYTES: usize = 2 << 20;

const HALF_SECTORS: usize = HALF_BYTES / SECTOR_BYTES;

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
    /// Durably creates an empty journal in `directory`.
    pub(super) fn create(directory: &Path) -> Result<(), Fault> {
        let path = directory.join(FILE);
        let fault = "create journal";
        let mut file = File::create(&path).or_fault(fault, &path)?;
        // Write zeros instead of only allocating: the first write to a block that is only
        // allocated costs another sync.
        (0..2).try_for_each(|_| file.write_all(&[0; HALF_BYTES])).or_fault(fault, &path)?;
        file.sync_all().or_fault(fault, &path)?;
        disk::file::sync_directory(directory)
    }

    /// Recreates the journal if the file is missing or has the wrong length. Only for a journal
    /// that is not in use, whose batches are all checkpointed.
    pub(super) fn create_if_incomplete(directory: &Path) -> Result<(), Fault> {
        let found = fs::metadata(directory.join(FILE));
        let is_whole = found.is_ok_and(|file| file.len() == 2 * HALF_BYTES as u64);
        if is_whole { Ok(()) } else { Self::create(directory) }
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

/// Reads the batches of the journal in `directory` that follow the checkpoint.
pub(super) fn read(directory: &Path, checkpointed: Checkpoint) -> Result<Generation, Fault> {
    let path = directory.join(FILE);
    let damaged = |what: String| Fault::corrupt("read journal", &path, what);
    let file = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(damaged("the file is missing, but may have held the latest writes".into()));
        }
        read => read.or_fault("read journal", &path)?,
    };
    if file.len() != 2 * HALF_BYTES {
        return Err(damaged(format!("found {} bytes, expected {}", file.len(), 2 * HALF_BYTES)));
    }
    let sectors = file.chunks_exact(SECTOR_BYTES).enumerate().map(|(number, sector)| {
        let opened = sector::open(checkpointed.salt, number, sector);
        opened.map_err(|_| damaged(format!("sector {number} is damaged")))
    });
    let sectors = sectors.collect::<Result<Vec<_>, _>>()?;

    let mut batches: BTreeMap<_, _> = sectors.chunks(HALF_SECTORS).flat_map(whole).collect();
    let mut left = Generation { last: checkpointed.last, ..Generation::default() };
    while let Some(batch) = batches.remove(&(left.last + 1)) {
        let number = left.last + 1;
        let changes = batch::decode(Bytes::from(batch));
        left.add(number, &changes.ok_or_else(|| damaged(format!("batch {number} is malformed")))?);
    }
    // Only the next batch, whose sync was interrupted, may have left sectors behind (J2).
    let beyond = sectors.iter().flatten().map(|sector| sector.batch).max();
    if beyond > Some(left.last + 1) {
        let lost = left.last + 1;
        let seen = beyond.unwrap_or_default();
        return Err(damaged(format!("batch {lost} is incomplete, but batch {seen} exists")));
    }
    Ok(left)
}

/// Returns the complete batches at the start of a half. Later sectors are from its previous use.
fn whole(half: &[Option<Sector<'_>>]) -> Vec<(u64, Vec<u8>)> {
    let mut batches: Vec<(u64, Vec<u8>)> = Vec::new();
    let mut rest = half;
    while let Some(Some(first)) = rest.first() {
        let follows = batches.last().is_none_or(|(last, _)| last + 1 == first.batch);
        let Some((parts, behind)) = rest.split_at_checked(usize::from(first.left) + 1) else {
            break;
        };
        let is_part = |(index, part): (usize, &Option<Sector<'_>>)| {
            part.is_some_and(|part| {
                part.batch == first.batch && usize::from(part.left) + index + 1 == parts.len()
            })
        };
        if !follows || !parts.iter().enumerate().all(is_part) {
            break;
        }

        let body = parts.iter().flatten().flat_map(|part| part.body).copied().collect();
        batches.push((first.batch, body));
        rest = behind;
    }
    batches
}
