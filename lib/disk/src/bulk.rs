//! Writes large files without delaying log syncs.
//!
//! A disk processes its queue in order. A log sync queued behind a gigabyte of snapshot takes
//! seconds, long enough for a leader to be replaced. Large files are therefore synced in chunks.
//!
//! Large files would also evict hot pages from the page cache, so they can be dropped from it.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use platform::page_cache;

/// The most data that a log sync can be queued behind: tens of milliseconds on a slow disk.
const CHUNK_BYTES: usize = 4 << 20;

/// Counts the unsynced bytes of a large file, and decides when to sync them.
#[derive(Debug, Default)]
pub struct SyncPacer {
    unsynced_bytes: usize,
}

impl SyncPacer {
    /// Counts bytes that were just written. Returns whether the caller must sync now.
    pub fn add(&mut self, bytes: usize) -> bool {
        self.unsynced_bytes += bytes;
        let is_full = self.unsynced_bytes >= CHUNK_BYTES;
        if is_full {
            self.unsynced_bytes = 0;
        }
        is_full
    }
}

/// A large new file that is synced in chunks as it is written.
#[derive(Debug)]
pub struct BulkFile {
    file: File,
    pacer: SyncPacer,
    is_uncached: bool,
}

impl BulkFile {
    /// Creates the file. Fails if it already exists.
    pub fn create(path: &Path) -> io::Result<Self> {
        Ok(Self { file: File::create_new(path)?, pacer: SyncPacer::default(), is_uncached: false })
    }

    /// Drops each chunk from the page cache once synced. Use it for files that are not read soon.
    #[must_use]
    pub fn uncached(self) -> Self {
        Self { is_uncached: true, ..self }
    }

    /// Makes the whole file durable.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_all()?;
        self.end_chunk();
        Ok(())
    }

    fn end_chunk(&self) {
        if self.is_uncached {
            page_cache::evict(&self.file);
        }
    }
}

impl Write for BulkFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        if self.pacer.add(written) {
            self.file.sync_data()?;
            self.end_chunk();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_is_synced_as_soon_as_it_is_full() {
        let mut pacer = SyncPacer::default();
        assert_eq!(
            [CHUNK_BYTES - 1, 1, CHUNK_BYTES - 1, 9].map(|n| pacer.add(n)),
            [false, true, false, true]
        );
    }

    #[test]
    fn a_bulk_file_has_what_was_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("bulk");
        let written: Vec<u8> = (0..=u8::MAX).cycle().take(CHUNK_BYTES + 7).collect();
        let mut file = BulkFile::create(&path).unwrap();
        written.chunks(100_000).for_each(|chunk| file.write_all(chunk).unwrap());
        file.sync().unwrap();
        assert!(std::fs::read(&path).unwrap() == written);
        assert!(BulkFile::create(&path).is_err());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn an_unread_file_is_not_in_memory_once_it_is_on_the_disk() {
        let dir = directory_on_a_disk();
        let written = vec![7; CHUNK_BYTES + 1];
        let fetched = |name: &str, is_uncached: bool| {
            let path = dir.path().join(name);
            let file = BulkFile::create(&path).unwrap();
            let mut file = if is_uncached { file.uncached() } else { file };
            file.write_all(&written).unwrap();
            file.sync().unwrap();
            let before = bytes_from_disks();
            assert!(std::fs::read(&path).unwrap() == written);
            bytes_from_disks() - before
        };
        assert!(fetched("unread", true) >= CHUNK_BYTES);
        assert!(fetched("read", false) < CHUNK_BYTES);
    }

    /// Creates a directory next to the test binary, because the default one may be a tmpfs.
    #[cfg(target_os = "linux")]
    fn directory_on_a_disk() -> tempfile::TempDir {
        let program = std::env::current_exe().unwrap();
        tempfile::tempdir_in(program.parent().unwrap()).unwrap()
    }

    /// Returns how many bytes this thread has read from disk rather than from the page cache.
    #[cfg(target_os = "linux")]
    fn bytes_from_disks() -> usize {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let count = counts.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        count.unwrap().parse().unwrap()
    }
}
