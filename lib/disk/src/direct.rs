//! Overwrites parts of a file with direct I/O, where the file system and the device allow it.
//!
//! Data that is synced at once gains nothing from the page cache, and writing it back from there
//! costs CPU time. Direct I/O does not make a write durable, so the caller must still sync.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use platform::page_cache::DIRECT_FLAG;

/// The alignment for direct I/O, which satisfies every common device.
pub(crate) const ALIGNMENT: usize = 4096;

/// An existing file, open for writing.
#[derive(Debug)]
pub struct DirectFile {
    buffered: File,
    /// `None` once the system has rejected direct I/O.
    direct: Option<File>,
}

impl DirectFile {
    /// Opens the file at `path`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let open = |flags| File::options().write(true).custom_flags(flags).open(path);
        Ok(Self { buffered: open(0)?, direct: DIRECT_FLAG.and_then(|flags| open(flags).ok()) })
    }

    /// Writes `bytes` at `offset`. If they are not aligned to the device's sectors, this and all
    /// later writes go through the page cache.
    pub fn write_all_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if let Some(direct) = &self.direct {
            let mut buffer = Vec::<u8>::with_capacity(bytes.len() + ALIGNMENT);
            let padding = buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
            buffer.resize(padding, 0);
            buffer.extend_from_slice(bytes);
            match direct.write_all_at(buffer.split_at(padding).1, offset) {
                // The system checks the alignment before it writes, so this is no storage fault.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.direct = None,
                result => return result,
            }
        }
        self.buffered.write_all_at(bytes, offset)
    }

    /// Makes all earlier writes durable.
    pub fn sync_data(&self) -> io::Result<()> {
        self.direct.as_ref().unwrap_or(&self.buffered).sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aligned_and_unaligned_writes_reach_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut expected = vec![0; 16_384];
        std::fs::write(&path, &expected).unwrap();
        let mut file = DirectFile::open(&path).unwrap();
        for (byte, offset, length) in [(1, 0, 8192), (2, 512, 512), (3, 700, 5), (4, 4096, 4096)] {
            file.write_all_at(&vec![byte; length], offset as u64).unwrap();
            file.sync_data().unwrap();
            expected[offset..offset + length].fill(byte);
            assert!(std::fs::read(&path).unwrap() == expected, "write {byte}");
        }
    }
}
