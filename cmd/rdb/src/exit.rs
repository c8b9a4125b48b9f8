//! Exit: which exit codes does `rdb` use, and which error leads to which?

use std::fmt::Display;

pub use api::exit::Exit;
use certificates::CertificateError;

/// The codes that this program ends with, and their meanings for `--help`.
pub const CODES: [(Exit, &str); 10] = [
    (Exit::Success, "success"),
    (Exit::Failure, "unexpected failure"),
    (Exit::Usage, "wrong command line or configuration"),
    (Exit::NotFound, "not found"),
    (Exit::Unavailable, "cluster not available"),
    (Exit::StorageFault, "storage fault: look at the disk first"),
    (Exit::DiskFull, "disk full: make room, then start again"),
    (Exit::Refused, "refused: data directory in use, of another node or damaged"),
    (Exit::Removed, "removed from its cluster: do not start it again"),
    (Exit::Interrupted, "interrupted"),
];

/// The entry of [`CODES`] with this number.
pub(crate) fn find(code: i32) -> Option<(Exit, &'static str)> {
    CODES.into_iter().find(|(exit, _)| i32::from(exit.code()) == code)
}

/// Why a verb failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The code that the process ends with.
    pub exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Display) -> Self {
        Self { exit, message: message.to_string() }
    }

    /// The command line or the configuration is wrong.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// The directory or port belongs to someone else, or is in use.
    pub(crate) fn refused(message: impl Display) -> Self {
        Self::new(Exit::Refused, message)
    }

    /// For `map_err`: an unexpected error, reported as "cannot OPERATION: ERROR".
    pub(crate) fn cannot<E: Display>(operation: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self::new(Exit::Failure, format!("cannot {operation}: {error}"))
    }
}

impl From<CertificateError> for Failure {
    fn from(error: CertificateError) -> Self {
        Self::usage(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_keep_their_meaning() {
        assert_eq!(CODES.map(|(exit, _)| exit.code()), [0, 1, 2, 3, 5, 20, 21, 22, 23, 130]);
    }
}
