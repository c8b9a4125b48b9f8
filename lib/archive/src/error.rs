//! The crate's error. Messages appear in logs and in the status, so they never quote a secret.

use std::fmt::Display;
use std::io;

/// An error from storing, finding or opening a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A setting or an argument is wrong.
    Invalid,
    /// The directory, bucket or backup does not exist.
    NotFound,
    /// The destination has backups of several clusters, and none was chosen.
    Ambiguous,
    /// Credentials or permissions are missing or wrong.
    Denied,
    /// The destination has no free space.
    Full,
    /// A step made no progress for [`STALL_TIMEOUT`](crate::STALL_TIMEOUT).
    Stalled,
    /// The private key of an encrypted backup is missing or wrong.
    Identity,
    /// A file is truncated or corrupt.
    Damaged,
    /// The log lacks a file that the instant needs.
    Gap,
    /// Any other failure of the disk, the network or the object store.
    Io,
}

impl Error {
    /// Creates an error with a one-line message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether a listed file is damaged or gone. Retention may have deleted it since the listing.
    pub fn is_unusable_file(&self) -> bool {
        matches!(self.kind, ErrorKind::Damaged | ErrorKind::NotFound)
    }

    /// Returns what the user of a command should do next.
    pub fn advice(&self) -> &'static str {
        match self.kind {
            ErrorKind::Invalid => "see --help",
            ErrorKind::NotFound => "check the location; `rdbctl backups list` shows its backups",
            ErrorKind::Ambiguous => {
                "choose one with --cluster ID; `rdbctl backups list` shows them"
            }
            ErrorKind::Denied => "check the credentials and permissions",
            ErrorKind::Full => "free some space there, or use another place",
            ErrorKind::Stalled | ErrorKind::Io => "check the storage, then try again",
            ErrorKind::Identity => "pass the file with the backup's private key as --identity",
            ErrorKind::Damaged => "use or take another backup",
            ErrorKind::Gap => {
                "choose an instant with --at; `rdbctl backups list` shows the periods"
            }
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    /// Prefixes the message with `cannot ACTION PLACE`.
    pub(crate) fn during(self, action: &str, place: impl Display) -> Self {
        Self::new(self.kind, format!("cannot {action} {place}: {self}"))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind as Io;
        let kind = match error.kind() {
            Io::NotFound => ErrorKind::NotFound,
            Io::PermissionDenied | Io::ReadOnlyFilesystem => ErrorKind::Denied,
            Io::StorageFull | Io::QuotaExceeded => ErrorKind::Full,
            _ => ErrorKind::Io,
        };
        let remedy = match error.kind() {
            Io::ReadOnlyFilesystem => "; under systemd, the unit needs it in ReadWritePaths=",
            _ => "",
        };
        error.downcast::<Self>().unwrap_or_else(|error| Self::new(kind, format!("{error}{remedy}")))
    }
}

impl From<backup::Error> for Error {
    fn from(error: backup::Error) -> Self {
        match error {
            backup::Error::Io(error) => error.into(),
            other => Self::new(ErrorKind::Damaged, other.to_string()),
        }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
