//! The error that operations get once the logs have stopped.

use std::io;
use std::sync::Arc;

use disk::Fault;

/// Why the logs of this node no longer accept operations.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Stop {
    /// The logs were closed, because the process is shutting down.
    #[error("the log is closed")]
    Closed,
    /// A batch failed or a record is corrupt. The process must stop.
    #[error("the log has stopped: {0}")]
    Faulted(#[source] Arc<Fault>),
}

impl From<Stop> for io::Error {
    fn from(stop: Stop) -> Self {
        Self::other(stop)
    }
}
