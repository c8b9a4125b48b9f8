//! Tells a bad sector from a read that has failed for another reason.
//!
//! A disk reports a bad sector as a read error, and so does a file system that has checksums. The
//! path to a disk can fail too, which says nothing about the file. Unlike a write, a read is safe
//! to repeat, so a file counts as damaged only if the device itself reports a medium error twice.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use nix::libc::{EBUSY, EILSEQ, EIO, ENODATA, ENODEV, ENOLINK, ETIMEDOUT};

use crate::device::DeviceFile;

/// The codes of direct I/O for a general error, a medium error and a failed integrity check.
const MEDIUM_ERRORS: [i32; 3] = [EIO, ENODATA, EILSEQ];

/// The codes for a lost link, a timeout, and a device that is offline or out of resources.
const TRANSPORT_ERRORS: [i32; 4] = [ENOLINK, ETIMEDOUT, ENODEV, EBUSY];

/// A read that has failed twice.
#[derive(Debug, thiserror::Error)]
enum FailedRead {
    #[error("a block is unreadable: {0}")]
    Medium(io::Error),
    #[error("the disk is unreachable: {0}")]
    Transport(io::Error),
}

/// Fills `into` from the file. A bad sector has the kind `InvalidData`, and a
/// [`Fault`](crate::Fault) that is made from it counts as corruption.
pub fn exact_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<()> {
    let cached = file.read_exact_at(into, offset);
    or_from_device(cached, || DeviceFile::reopen(file)?.read_exact_at(into, offset))
}

/// Repeats a read through the page cache on the device, if the disk has failed it. The cache
/// reports every failure as `EIO`, so only the device can say which it was.
pub(crate) fn or_from_device<T>(
    cached: io::Result<T>,
    read_device: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    match cached {
        Err(error) if is_disk_error(&error) => read_device(),
        result => result,
    }
}

/// Runs a direct `read`, and once more if the disk fails it.
pub(crate) fn with_retry<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let first = match read() {
        Err(error) if is_disk_error(&error) => error,
        result => return result,
    };
    let second = match read() {
        Err(error) if is_disk_error(&error) => error,
        result => return result,
    };

    if has_code(&first, &TRANSPORT_ERRORS) {
        Err(transport_error(first))
    } else if has_code(&second, &TRANSPORT_ERRORS) {
        Err(transport_error(second))
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidData, FailedRead::Medium(second)))
    }
}

/// Marks the error of a read as one that says nothing about the file.
pub(crate) fn transport_error(error: io::Error) -> io::Error {
    io::Error::other(FailedRead::Transport(error))
}

/// Whether a read has met a bad sector.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    matches!(failed_read(error), Some(FailedRead::Medium(_)))
}

/// Whether a read has not reached the disk.
pub(crate) fn is_transport_error(error: &io::Error) -> bool {
    matches!(failed_read(error), Some(FailedRead::Transport(_)))
}

fn failed_read(error: &io::Error) -> Option<&FailedRead> {
    error.get_ref()?.downcast_ref()
}

fn is_disk_error(error: &io::Error) -> bool {
    has_code(error, &MEDIUM_ERRORS) || has_code(error, &TRANSPORT_ERRORS)
}

fn has_code(error: &io::Error, codes: &[i32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

#[cfg(test)]
mod tests {
    use nix::libc::EACCES;

    use super::*;
    use crate::Fault;

    /// Returns the fault of a read whose attempts fail with these codes, and then succeed. The
    /// first attempt goes through the page cache.
    fn fault_after(codes: &[i32]) -> Option<Fault> {
        let mut errors = codes.iter().copied().map(io::Error::from_raw_os_error);
        let mut read = || errors.next().map_or(Ok(()), Err);
        let result = or_from_device(read(), || with_retry(read));
        result.err().map(|error| Fault::io("read file", "file", error))
    }

    #[test]
    fn only_a_medium_error_that_the_device_repeats_is_corruption() {
        assert!(fault_after(&[EIO, EIO]).is_none());
        assert!(fault_after(&[EIO, EIO, EIO]).unwrap().is_corruption());
        assert!(fault_after(&[EIO, ENODATA, EIO]).unwrap().is_corruption());
        assert!(!fault_after(&[EACCES]).unwrap().is_corruption());
        assert!(!fault_after(&[EIO, EIO, EACCES]).unwrap().is_corruption());
    }

    #[test]
    fn a_transport_error_is_retried_and_then_reported_as_what_it_is() {
        assert!(fault_after(&[EIO, ENOLINK]).is_none());

        for codes in [[EIO, ENOLINK, ENOLINK], [EIO, EIO, ETIMEDOUT], [EIO, ENODEV, EIO]] {
            let fault = fault_after(&codes).unwrap();
            assert!(fault.is_transport_error() && !fault.is_corruption(), "{fault}");
        }
    }

    #[test]
    fn a_failed_write_is_neither_corruption_nor_safe_to_repeat() {
        for code in [EIO, ENOLINK] {
            let fault = Fault::io("sync file", "file", io::Error::from_raw_os_error(code));
            assert!(!fault.is_corruption() && !fault.is_transport_error());
        }
    }
}
