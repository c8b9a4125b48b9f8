//! Streams a compacted copy of a running group's state, for a snapshot or to shrink its file.
//!
//! The copy runs concurrently with the state thread: it reads one transaction while later entries
//! are applied. The environment cannot close meanwhile.

use std::fs::File;
use std::io::{self, BufReader, PipeReader, Read};
use std::os::fd::OwnedFd;
use std::thread;

use disk::fault::OrFault;
use disk::pages::CompactCopy;
use disk::{Environment, Fault};

use super::Shared;
use crate::format::system::{self, AppliedPosition};
use crate::overlay::RoTxn;

/// How much is read between two measurements of the free disk space.
const CHECK_INTERVAL_BYTES: usize = 1 << 20;

/// Below the reserve, the state's file may grow by 1/n of the reserve during a copy.
const GROWTH_PARTS: u64 = 4;

/// What a copy does when it is about to fill the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnLowSpace {
    Fail,
    Continue,
}

/// The bytes of a compacted data file. Reading fails once the store is closed, so that a stopping
/// node does not wait for a copy.
pub(crate) struct CopyReader<'a> {
    pages: CompactCopy<&'a mut BufReader<PipeReader>>,
    shared: &'a Shared,
    on_low_space: OnLowSpace,
    bytes_until_check: usize,
    environment: &'a Environment,
    /// The size of the environment's file at the start, or when the reserve was last intact.
    admitted_file_bytes: u64,
}

impl CopyReader<'_> {
    /// The length of the complete copy.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.pages.file_bytes()
    }

    /// Whether only the spare space is left, or the state's own file is growing into the reserve.
    /// It cannot reuse the pages that the copy reads, and keeps its size when the copy ends.
    fn fills_disk(&mut self) -> Result<bool, Fault> {
        let reserve_bytes = self.shared.options.disk_limits.reserve_bytes;
        let file_bytes = self.environment.usage()?.file_bytes;
        if self.shared.free_bytes() >= reserve_bytes {
            self.admitted_file_bytes = file_bytes;
        }
        let grown_bytes = file_bytes.saturating_sub(self.admitted_file_bytes);
        let takes_reserve = grown_bytes > reserve_bytes / GROWTH_PARTS;
        Ok(takes_reserve || !self.shared.has_space_for(CHECK_INTERVAL_BYTES as u64))
    }
}

impl Read for CopyReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.shared.health.check()?;
        if self.bytes_until_check == 0 && self.on_low_space == OnLowSpace::Fail {
            if self.fills_disk()? {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.bytes_until_check = CHECK_INTERVAL_BYTES;
        }
        let bytes = self.pages.read(buffer)?;
        self.bytes_until_check = self.bytes_until_check.saturating_sub(bytes);
        Ok(bytes)
    }
}

/// Passes a copy of the last commit, and its position, to `consume`.
pub(crate) fn stream<T>(
    shared: &Shared,
    on_low_space: OnLowSpace,
    consume: impl FnOnce(&mut CopyReader<'_>, AppliedPosition) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let (environment, tables) = &shared.gate.tables()?;
    let path = environment.path();
    // The reader slot of a killed `rdb inspect` process must not pin pages forever.
    let _cleared = environment.heed().clear_stale_readers().or_fault("clear readers", path)?;
    environment.read_ahead()?;
    let admitted_file_bytes = environment.usage()?.file_bytes;
    thread::scope(|scope| {
        let (pipe, end) = io::pipe().or_fault("create pipe", path)?;
        let mut pipe = BufReader::with_capacity(1 << 18, pipe);
        // N2: no commit may fall between reading the position and the start of the copy.
        let nothing_is_committed = shared.checkpointer.committing.lock();
        let position = system::read_position(tables, &RoTxn::begin(environment)?)?;
        let copying = scope.spawn(move || {
            let mut end = File::from(OwnedFd::from(end));
            shared.options.flush.copy(environment, &mut end)
        });
        let opened = CompactCopy::open(&mut pipe, path);
        drop(nothing_is_committed);

        let consumed = opened.and_then(|pages| {
            let mut copy = CopyReader {
                pages,
                shared,
                on_low_space,
                bytes_until_check: 0,
                environment,
                admitted_file_bytes,
            };
            consume(&mut copy, position)
        });
        // Drain the pipe, because LMDB writes the whole copy even if its consumer failed.
        let _left = io::copy(&mut pipe, &mut io::sink()).or_fault("read copy", path)?;
        // The copy's error comes first: it is the cause if the consumer failed too.
        copying.join().expect("the copy thread does not panic")?;
        consumed
    })
}
