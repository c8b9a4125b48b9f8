//! The exit codes of `rdb`, and the error type that carries one.

use std::fmt::Display;

use certificates::CertificateError;
pub use cli::exit::Exit;

/// The exit codes of this program, with their descriptions for `--help`.
pub const CODES: [(Exit, &str); 10] = [
    (Exit::Success, "success"),
    (Exit::Failure, "unexpected failure"),
    (Exit::Usage, "invalid command line or configuration"),
    (Exit::NotFound, "not found"),
    (Exit::Unavailable, "cluster unavailable"),
    (Exit::StorageFault, "storage fault: check the disk before restarting"),
    (Exit::DiskFull, "disk full: free up space, then restart"),
    (Exit::Refused, "refused: data directory is in use, is damaged or belongs to another node"),
    (Exit::Removed, "node was removed from its cluster: do not restart it"),
    (Exit::Interrupted, "interrupted"),
];

/// Returns the entry of [`CODES`] for this exit code.
pub(crate) fn find(code: i32) -> Option<(Exit, &'static str)> {
    CODES.into_iter().find(|(exit, _)| i32::from(exit.code()) == code)
}

/// The error of a subcommand: a message and an exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The exit code of the process.
    pub exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Display) -> Self {
        Self { exit, message: message.to_string() }
    }

    /// An invalid command line or configuration.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A directory, file or port that cannot be used: it is in use, damaged or not ours.
    pub(crate) fn refused(message: impl Display) -> Self {
        Self::new(Exit::Refused, message)
    }

    /// Returns a closure for `map_err` that reports an error as "cannot OPERATION: ERROR".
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
