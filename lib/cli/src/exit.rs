//! The exit codes of `rdb` and `rdbctl`.
//!
//! Scripts rely on them: a code never changes its meaning, and means the same in both programs.

use std::process::ExitCode;

/// How a run ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Exit {
    /// The command succeeded.
    #[default]
    Success = 0,
    /// An unexpected error occurred, which the message describes.
    Failure = 1,
    /// The command line, the configuration or the request is invalid.
    Usage = 2,
    /// The requested item does not exist.
    NotFound = 3,
    /// No endpoint is reachable and trusted.
    Unreachable = 4,
    /// The cluster is temporarily unavailable. The request was not applied.
    Unavailable = 5,
    /// The condition does not hold. Nothing changed.
    Conflict = 6,
    /// Authentication failed, or the principal lacks a permission.
    Denied = 7,
    /// The request timed out. A write may have taken effect, or may yet.
    Unknown = 8,
    /// The request exceeds a limit of the cluster, and was not applied.
    Limit = 9,
    /// A check found a problem, or a benchmark had errors.
    Unhealthy = 10,
    /// Storage failed or an invariant is violated. Inspect the disk before restarting.
    StorageFault = 20,
    /// The disk is full. Free some space and restart.
    DiskFull = 21,
    /// The data directory belongs to another node or cluster, is damaged, or is in use.
    Refused = 22,
    /// The node was removed from its cluster. Do not restart it on this directory.
    Removed = 23,
    /// A signal stopped the command before it finished.
    Interrupted = 130,
}

impl Exit {
    /// Returns the numeric exit code.
    pub fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        exit.code().into()
    }
}

/// Formats the section of `--help` that lists a program's exit codes with their meanings.
pub fn help(codes: &[(Exit, &str)]) -> String {
    let lines = codes.iter().map(|(exit, meaning)| format!("\n  {:>3}  {meaning}", exit.code()));
    format!("Exit codes:{}", lines.collect::<String>())
}
