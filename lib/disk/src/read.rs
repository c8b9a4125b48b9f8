//! Tells a bad sector from a read that has merely failed once.
//!
//! A disk reports a bad sector as a read error, and so does a file system that has checksums.
//! Unlike a write, a read is safe to repeat. If the error repeats, the file is damaged.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use nix::libc::{EILSEQ, EIO, ENODATA};

/// Direct I/O passes on the device's own codes for a medium error and a failed integrity check.
const MEDIUM_ERRORS: [i32; 3] = [EIO, ENODATA, EILSEQ];

/// A read error that has repeated.
#[derive(Debug, thiserror::Error)]
#[error("a block is unreadable: {0}")]
struct Unreadable(io::Error);

/// Runs `read`, and once more if the disk fails it. A second such failure has the kind
/// `InvalidData`, and a [`Fault`](crate::Fault) that is made from it counts as corruption.
pub(crate) fn with_retry<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    match read() {
        Err(error) if is_medium_error(&error) => {}
        result => return result,
    }

    match read() {
        Err(error) if is_medium_error(&error) => {
            Err(io::Error::new(io::ErrorKind::InvalidData, Unreadable(error)))
        }
        result => result,
    }
}

/// Fills `into` from the file, [`with_retry`].
pub(crate) fn exact_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<()> {
    with_retry(|| file.read_exact_at(into, offset))
}

/// Whether the error is the second failure of [`with_retry`].
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Unreadable>())
}

fn is_medium_error(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| MEDIUM_ERRORS.contains(&code))
}

#[cfg(test)]
mod tests {
    use nix::libc::EACCES;

    use super::*;
    use crate::Fault;

    /// Returns the fault of a read that first fails with these codes, and then succeeds.
    fn fault_after(codes: &[i32]) -> Option<Fault> {
        let mut errors = codes.iter().copied().map(io::Error::from_raw_os_error);
        let result = with_retry(|| errors.next().map_or(Ok(()), Err));
        result.err().map(|error| Fault::io("read file", "file", error))
    }

    #[test]
    fn only_a_medium_error_that_repeats_is_corruption() {
        assert!(fault_after(&[EIO]).is_none());
        assert!(fault_after(&[EIO, EIO]).unwrap().is_corruption());
        assert!(fault_after(&[ENODATA, EIO]).unwrap().is_corruption());
        assert!(!fault_after(&[EACCES]).unwrap().is_corruption());
        assert!(!fault_after(&[EIO, EACCES]).unwrap().is_corruption());
    }

    #[test]
    fn a_failed_write_is_no_corruption() {
        let fault = Fault::io("sync file", "file", io::Error::from_raw_os_error(EIO));
        assert!(!fault.is_corruption());
    }
}
