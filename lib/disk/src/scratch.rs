//! Moves derived data from the heap to a mapped file, which the kernel may evict from memory.
//!
//! The file has no name and is never synced, so nothing is left of it after a drop or a crash.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use memmap2::{Advice, Mmap};

const BUFFER_BYTES: usize = 64 << 10;

/// Creates an empty file without a name on the file system of `directory`.
pub fn file(directory: &Path) -> io::Result<std::fs::File> {
    tempfile::tempfile_in(directory)
}

/// A scratch file that is being written.
pub struct Writer(BufWriter<std::fs::File>);

impl Writer {
    /// Creates an empty file on the file system of `directory`.
    pub fn create(directory: &Path) -> io::Result<Self> {
        Ok(Self(BufWriter::with_capacity(BUFFER_BYTES, file(directory)?)))
    }

    /// Appends to the file.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    /// Maps the file for random reads. The disk may damage the bytes, so they need checksums.
    #[expect(unsafe_code, reason = "mapping a file is unsafe, because others might change it")]
    pub fn map(self) -> io::Result<Mmap> {
        let file = self.0.into_inner()?;
        // SAFETY: the file has no name, and its only descriptor is closed when this returns.
        let map = unsafe { Mmap::map(&file) }?;
        map.advise(Advice::Random)?;
        Ok(map)
    }
}
