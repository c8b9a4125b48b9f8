//! Exit: the exit codes of `rdb` and `rdbctl`.
//!
//! Scripts rely on them: a code never changes its meaning, and means the same in both programs.

use std::process::ExitCode;

/// How a run ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Exit {
    /// It did what it was asked.
    #[default]
    Success = 0,
    /// Something unexpected failed; the message says what.
    Failure = 1,
    /// The command line, the configuration or the request is wrong.
    Usage = 2,
    /// What was asked for is not there.
    NotFound = 3,
    /// No endpoint could be connected to, or none is trusted.
    Unreachable = 4,
    /// The cluster could not do it now; certainly not applied.
    Unavailable = 5,
    /// The condition does not hold; nothing changed.
    Conflict = 6,
    /// The cluster does not know who asks, or does not let them.
    Denied = 7,
    /// No answer in time: the write may have taken effect, or may yet.
    Unknown = 8,
    /// A limit of the cluster is in the way; certainly not applied.
    Limit = 9,
    /// A check found something wrong, or a bench had failures.
    Unhealthy = 10,
    /// Storage or an invariant is broken: look at the disk before starting again.
    StorageFault = 20,
    /// The disk is full: make room and start again.
    DiskFull = 21,
    /// The data directory is another node's or cluster's, damaged, or in use.
    Refused = 22,
    /// The node was removed from its cluster: do not start it again on this directory.
    Removed = 23,
    /// Stopped by a signal before it was done.
    Interrupted = 130,
}

impl Exit {
    /// The number the script sees.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        exit.code().into()
    }
}

/// The section of `--help` that lists a program's codes with their meanings.
#[must_use]
pub fn help(codes: &[(Exit, &str)]) -> String {
    let lines = codes.iter().map(|(exit, meaning)| format!("\n  {:>3}  {meaning}", exit.code()));
    format!("Exit codes:{}", lines.collect::<String>())
}
