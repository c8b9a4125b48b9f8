//! Reads files as their device has them.
//!
//! An ordinary read returns the page cache, which may stay intact for months after the device has
//! lost the data. Direct I/O bypasses the cache. The kernel first writes the dirty pages of the
//! range, so a direct read is never older than a write that has returned.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use platform::page_cache::{self, DIRECT_FLAG};

use crate::direct::ALIGNMENT;
use crate::fault::{Fault, OrFault};
use crate::file::own_entries;
use crate::read;

/// A file that is read with direct I/O, or through the page cache if its file system has none.
///
/// Nothing reads ahead, so a caller that wants the whole file should use a large buffer.
#[derive(Debug)]
pub struct DeviceFile {
    file: File,
    is_direct: bool,
    /// Where [`Read`] continues.
    position: u64,
}

impl DeviceFile {
    /// Opens the file at `path` for reading.
    pub fn open(path: &Path) -> io::Result<Self> {
        // A file system may reject the flag, or only the first read.
        let open_direct = |flag| {
            let file = File::options().read(true).custom_flags(flag).open(path)?;
            let direct = Self { file, is_direct: true, position: 0 };
            match direct.read_at(0, 1) {
                Err(error) if is_unsupported(&error) => Err(error),
                _ => Ok(direct),
            }
        };

        match DIRECT_FLAG.map(open_direct) {
            Some(Ok(direct)) => Ok(direct),
            Some(Err(error)) if !is_unsupported(&error) => Err(error),
            _ => Ok(Self { file: File::open(path)?, is_direct: false, position: 0 }),
        }
    }

    /// Opens a file again, even if its name has been replaced since.
    pub(crate) fn reopen(file: &File) -> io::Result<Self> {
        Self::open(format!("/dev/fd/{}", file.as_raw_fd()).as_ref())
    }

    /// Whether reads bypass the page cache.
    pub fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Whether `other` is the same file, although its name may have been replaced in between.
    pub(crate) fn is_same(&self, other: &File) -> io::Result<bool> {
        Ok(self.file.metadata()?.ino() == other.metadata()?.ino())
    }

    /// Fills `into` with the bytes at `offset`.
    pub fn read_exact_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_at(offset, into.len())?.as_slice().read_exact(into)
    }

    /// Returns the `bytes` at `offset`, or fewer if the file ends before.
    pub(crate) fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        // The offset, the length and the buffer must all be aligned.
        let skipped = usize::try_from(offset % ALIGNMENT as u64).expect("a remainder is small");
        let start = offset - skipped as u64;
        let length = (skipped + bytes).next_multiple_of(ALIGNMENT);
        let mut buffer = vec![0; length + ALIGNMENT];
        let padding = buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        buffer.truncate(padding + length);

        let mut filled = 0;
        while filled < length {
            let (_before, rest) = buffer.split_at_mut(padding + filled);
            let read = read::with_retry(|| self.file.read_at(rest, start + filled as u64))?;
            filled += read;
            if read == 0 || !filled.is_multiple_of(ALIGNMENT) {
                break;
            }
        }

        buffer.truncate(padding + filled.clamp(skipped, skipped + bytes));
        buffer.drain(..padding + skipped);
        Ok(buffer)
    }
}

impl Read for DeviceFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.read_at(self.position, into.len())?;
        self.position += bytes.len() as u64;
        bytes.as_slice().read(into)
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

/// Returns the whole content of a small file, as its device has it.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let device = DeviceFile::open(path)?;
    let bytes = usize::try_from(device.file.metadata()?.len()).map_err(io::Error::other)?;
    device.read_at(0, bytes)
}

/// Whether the file at `path` exists, and can only be read through the page cache.
pub fn lacks_direct_io(path: &Path) -> bool {
    DeviceFile::open(path).is_ok_and(|file| !file.is_direct())
}

/// Drops the files in `folder` from the page cache, so that their next reads come from the device.
/// Pages that a process has mapped stay. A missing folder is not an error.
pub fn evict_files(folder: &Path) -> Result<(), Fault> {
    for path in own_entries(folder)? {
        if path.is_file() {
            // A dirty page would stay. The first sync may report a write that failed before this
            // call, which is the very reason to read the device.
            let file = File::open(&path).or_fault("open file", &path)?;
            file.sync_data().or_else(|_earlier| file.sync_data()).or_fault("sync file", &path)?;
            page_cache::evict(&file);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn any_range_of_an_unsynced_file_reads_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let content: Vec<u8> = (0..251).cycle().take(3 * ALIGNMENT + 5).collect();
        fs::write(&path, &content).unwrap();
        let mut device = DeviceFile::open(&path).unwrap();

        let edges = [0, 1, ALIGNMENT - 1, ALIGNMENT, 3 * ALIGNMENT + 5, 5 * ALIGNMENT + 1];
        for offset in edges {
            for bytes in edges {
                let expected: Vec<_> = content.iter().copied().skip(offset).take(bytes).collect();
                let found = device.read_at(offset as u64, bytes).unwrap();
                assert!(found == expected, "{bytes} bytes at {offset}");
            }
        }

        let mut streamed = Vec::new();
        device.read_to_end(&mut streamed).unwrap();
        assert!(streamed == content);
        assert!(read(&path).unwrap() == content);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_system_without_direct_io_is_read_through_the_cache() {
        let path = Path::new("/proc/version");

        let mut content = Vec::new();
        DeviceFile::open(path).unwrap().read_to_end(&mut content).unwrap();

        assert!(lacks_direct_io(path));
        assert_eq!(content, fs::read(path).unwrap());
    }
}
