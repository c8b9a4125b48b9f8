//! Finds the parts of a data file in which its device may differ from the page cache.
//!
//! A sweep reads the file in order and without a transaction, so it is fast and delays no writer.
//! Its findings are only suspects: a part may have been written between the two reads, or differ in
//! bytes that nothing needs. The page check [confirms](super::comparison) them.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::device::DeviceFile;
use crate::fault::{Fault, OrFault};

/// The unit of reading and of suspicion.
const CHUNK_BYTES: usize = 1 << 20;

/// How many chunks one step reads: half a second on a slow disk.
const STEP_CHUNKS: u64 = 64;

/// The progress of one sweep through a file, and its suspects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sweep {
    next_chunk: u64,
    is_over: bool,
    suspects: BTreeSet<u64>,
}

impl Sweep {
    /// Sweeps the whole file at `path`.
    pub(crate) fn whole(path: &Path) -> Result<Self, Fault> {
        let mut sweep = Self::default();
        while !sweep.is_over {
            sweep.step(path)?;
        }
        Ok(sweep)
    }

    /// The number of steps for a file of this size.
    pub fn steps(file_bytes: u64) -> u64 {
        file_bytes.div_ceil(STEP_CHUNKS * CHUNK_BYTES as u64)
    }

    /// Whether the sweep has reached the end of the file.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Reads the next part of the file at `path`, which may be written or replaced meanwhile.
    pub fn step(&mut self, path: &Path) -> Result<(), Fault> {
        let cache = File::open(path).or_fault("open data file", path)?;
        let device = DeviceFile::open(path).or_fault("open data file", path)?;
        let file_bytes = cache.metadata().or_fault("stat data file", path)?.len();
        let chunks = if device.is_direct() { file_bytes.div_ceil(CHUNK_BYTES as u64) } else { 0 };

        let end = chunks.min(self.next_chunk + STEP_CHUNKS);
        let differing = (self.next_chunk..end).filter(|chunk| !is_equal(&cache, &device, *chunk));
        self.suspects.extend(differing);

        self.next_chunk = end;
        self.is_over = end == chunks;
        Ok(())
    }

    /// Whether any of the `bytes` at `offset` is in a suspect part.
    pub(super) fn suspects(&self, offset: u64, bytes: usize) -> bool {
        let first = offset / CHUNK_BYTES as u64;
        let end = (offset + bytes as u64).div_ceil(CHUNK_BYTES as u64);
        self.suspects.range(first..end).next().is_some()
    }
}

fn is_equal(cache: &File, device: &DeviceFile, chunk: u64) -> bool {
    let offset = chunk * CHUNK_BYTES as u64;
    let Ok(stored) = device.read_at(offset, CHUNK_BYTES) else { return false };
    let mut cached = vec![0; stored.len()];
    cache.read_exact_at(&mut cached, offset).is_ok() && cached == stored
}
