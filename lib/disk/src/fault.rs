//! Fatal storage errors.
//!
//! A [`Fault`] means that storage failed or an invariant is broken. The process must then stop or
//! restart: after a failed sync, the content of the disk is unknown.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use heed::MdbError;
use nix::libc::{EACCES, EIO, ENOMEM};

use crate::read;

/// A file system keeps a few blocks back, so it fails writes with about this much still free.
const FULL_BELOW_BYTES: u64 = 4 << 20;

/// The operation that maps an environment's file.
pub(crate) const OPEN_ENVIRONMENT: &str = "open environment";

/// A storage error or a broken invariant. Callers must never ignore it, and may retry only a
/// [transport error](Self::is_transport_error).
#[derive(Debug, thiserror::Error)]
#[error("{}{}", self.without_advice(), advice.as_deref().unwrap_or_default())]
pub struct Fault {
    /// The operation that failed, as verb and object, such as "commit log batch".
    pub operation: &'static str,
    /// The affected file or directory.
    pub path: PathBuf,
    /// The underlying error.
    #[source]
    pub cause: Cause,
    /// What the operator can do, as the end of the message.
    advice: Option<Box<str>>,
    kind: Kind,
}

/// What a [`Fault`] says besides its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Echo,
    Mismatch,
}

/// The underlying error of a [`Fault`].
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// An error from the operating system.
    #[error(transparent)]
    Io(io::Error),
    /// An error from LMDB.
    #[error(transparent)]
    Lmdb(heed::Error),
    /// The data differs from what was written, or required data is missing.
    #[error("corrupt: {0}")]
    Corrupt(String),
}

impl Fault {
    fn new(operation: &'static str, path: impl Into<PathBuf>, cause: Cause) -> Self {
        Self { operation, path: path.into(), cause, advice: None, kind: Kind::Plain }
    }

    /// Creates a fault from an I/O error. An error that only carries a fault through a reader or a
    /// writer becomes that fault again, which still decides how the process ends.
    pub fn io(operation: &'static str, path: impl Into<PathBuf>, error: io::Error) -> Self {
        match error.downcast::<Self>() {
            Ok(carried) => carried,
            Err(error) if read::is_unreadable(&error) => {
                Self::corrupt(operation, path, error.to_string())
            }
            Err(error) => Self::new(operation, path, Cause::Io(error)),
        }
    }

    /// Creates a fault from an LMDB error.
    pub fn lmdb(operation: &'static str, path: impl Into<PathBuf>, error: heed::Error) -> Self {
        let path = path.into();
        let cause = match error {
            // LMDB reports a write that the last free blocks cut short as EIO.
            heed::Error::Io(error) if error.raw_os_error() == Some(EIO) && is_full(&path) => {
                Cause::Io(io::ErrorKind::StorageFull.into())
            }
            heed::Error::Io(error) => Cause::Io(error),
            heed::Error::Decoding(what) => Cause::Corrupt(what.to_string()),
            error => Cause::Lmdb(error),
        };

        let mut fault = Self::new(operation, path, cause);
        if fault.is_out_of_address_space() {
            fault.advice = Some("; raise the limit on address space (`ulimit -v`)".into());
        }
        fault
    }

    /// Creates a fault for a bug or a misuse, such as a panic. The data may be intact.
    pub fn internal(
        operation: &'static str,
        path: impl Into<PathBuf>,
        what: impl Into<String>,
    ) -> Self {
        Self::io(operation, path, io::Error::other(what.into()))
    }

    /// Creates a fault for data that has failed a check.
    pub fn corrupt(
        operation: &'static str,
        path: impl Into<PathBuf>,
        what: impl Into<String>,
    ) -> Self {
        Self::new(operation, path, Cause::Corrupt(what.into()))
    }

    /// Creates the error of a call to a store that was closed, or stopped by an earlier fault.
    pub fn echo(
        operation: &'static str,
        path: impl Into<PathBuf>,
        what: impl Into<String>,
    ) -> Self {
        Self { kind: Kind::Echo, ..Self::internal(operation, path, what) }
    }

    pub(crate) fn mismatch(operation: &'static str, path: &Path, what: String) -> Self {
        Self { kind: Kind::Mismatch, ..Self::corrupt(operation, path, what) }
    }

    /// Appends advice for the operator if this fault is corruption, and has none yet.
    #[must_use]
    pub fn advise(mut self, advice: &str) -> Self {
        if self.is_corruption() && self.advice.is_none() {
            self.advice = Some(format!("; {advice}").into());
        }
        self
    }

    /// Describes the fault for a node that deals with it by itself.
    pub fn without_advice(&self) -> String {
        format!("cannot {} in {}: {}", self.operation, self.path.display(), self.cause)
    }

    /// Whether this is an [`echo`](Self::echo), which says nothing new about the disk.
    pub fn is_echo(&self) -> bool {
        self.kind == Kind::Echo
    }

    /// Whether the device lacks bytes of a data file that has passed its page check in the page
    /// cache. This counts as corruption.
    pub fn is_mismatch(&self) -> bool {
        self.kind == Kind::Mismatch
    }

    /// Whether the disk is full, or a quota of its file system is used up.
    pub fn is_disk_full(&self) -> bool {
        matches!(&self.cause, Cause::Io(error) if means_full(error))
    }

    /// Whether a read has failed on its way to the disk, which says nothing about the data.
    pub fn is_transport_error(&self) -> bool {
        matches!(&self.cause, Cause::Io(error) if read::is_transport_error(error))
    }

    /// Whether LMDB has rejected a transaction because another thread's commit has failed at the
    /// meta page. Only that thread knows why.
    pub fn follows_failed_commit(&self) -> bool {
        matches!(self.cause, Cause::Lmdb(heed::Error::Mdb(MdbError::Panic)))
    }

    /// Whether the process lacks the permission for a file. That says nothing about the disk.
    pub fn is_denied(&self) -> bool {
        matches!(&self.cause, Cause::Io(error) if error.raw_os_error() == Some(EACCES))
    }

    /// Whether an environment's map does not fit into the process's address space.
    pub fn is_out_of_address_space(&self) -> bool {
        let is_out =
            matches!(&self.cause, Cause::Io(error) if error.raw_os_error() == Some(ENOMEM));
        is_out && self.operation == OPEN_ENVIRONMENT
    }

    /// Whether a program with another version of LMDB, such as `mdb_dump`, has the files open.
    pub fn is_held_by_tool(&self) -> bool {
        matches!(self.cause, Cause::Lmdb(heed::Error::Mdb(MdbError::VersionMismatch)))
    }

    /// Whether the disk or the environment's map is full.
    pub fn is_out_of_space(&self) -> bool {
        self.is_disk_full()
            || matches!(self.cause, Cause::Lmdb(heed::Error::Mdb(MdbError::MapFull)))
    }

    /// Whether the machine lacks space or cannot reach the disk, whatever the data is like.
    pub fn is_of_environment(&self) -> bool {
        self.is_out_of_space() || self.is_out_of_address_space() || self.is_transport_error()
    }

    /// Whether the fault was caused by corrupt or unreadable data.
    pub fn is_corruption(&self) -> bool {
        match &self.cause {
            Cause::Corrupt(_) => true,
            Cause::Lmdb(heed::Error::Mdb(error)) => match error {
                MdbError::Corrupted | MdbError::PageNotFound | MdbError::Invalid => true,
                // These name a misuse, but LMDB also returns them after following a damaged page.
                MdbError::BadDbi | MdbError::BadTxn | MdbError::CursorFull => true,
                _ => false,
            },
            Cause::Lmdb(_) | Cause::Io(_) => false,
        }
    }
}

/// Whether a write to a new file in `directory` finds no space. Only that shows every quota.
pub fn is_full(directory: &Path) -> bool {
    let probe = || {
        let mut file = tempfile::tempfile_in(directory)?;
        io::copy(&mut io::repeat(1).take(FULL_BELOW_BYTES), &mut file)?;
        // A thin volume or a network file system may find out only now.
        file.sync_data()
    };
    probe().is_err_and(|error| means_full(&error))
}

fn means_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> Self {
        Self::other(fault)
    }
}

/// Adds the operation and path to the error of a call: `result.or_fault("sync", path)?`.
pub trait OrFault<T> {
    /// Turns the error into a [`Fault`].
    fn or_fault(self, operation: &'static str, path: &Path) -> Result<T, Fault>;
}

impl<T> OrFault<T> for io::Result<T> {
    fn or_fault(self, operation: &'static str, path: &Path) -> Result<T, Fault> {
        self.map_err(|error| Fault::io(operation, path, error))
    }
}

impl<T> OrFault<T> for Result<T, heed::Error> {
    fn or_fault(self, operation: &'static str, path: &Path) -> Result<T, Fault> {
        self.map_err(|error| Fault::lmdb(operation, path, error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_a_full_disk_but_an_io_error_on_a_disk_with_space_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let fault = |code| {
            Fault::lmdb("commit", directory.path(), io::Error::from_raw_os_error(code).into())
        };

        assert!(fault(nix::libc::EDQUOT).is_disk_full());
        assert!(!fault(EIO).is_disk_full());
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn a_fault_keeps_its_meaning_when_an_io_error_carries_it() {
        let carried = |fault: Fault| Fault::io("pack snapshot", "other", fault.into());
        let full = Fault::io("copy", "state", io::ErrorKind::StorageFull.into());

        assert!(carried(full).is_disk_full());
        assert!(carried(Fault::corrupt("copy", "state", "a bad page")).is_corruption());
        assert!(carried(Fault::echo("use state", "state", "closed")).is_echo());
        assert!(!carried(Fault::internal("copy", "state", "a bug")).is_echo());
    }
}
