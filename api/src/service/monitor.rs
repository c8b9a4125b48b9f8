//! The monitoring role of a node: status, readiness and metrics.

use crate::metrics::Metrics;
use crate::status::{Diagnostics, Status};

/// Reports on a node without contacting any other.
pub trait Monitor {
    /// Returns what this node knows of the cluster. It does not touch the disk.
    fn status(&self) -> Status;

    /// Returns the measurements that complement the status. It does not touch the disk.
    fn diagnostics(&self) -> Diagnostics;

    /// Returns the checks that decide whether a proxy should send requests to this node.
    fn readiness(&self) -> Vec<Check>;

    /// Returns this node's metrics. It blocks, because some of them are read from the disk.
    fn metrics(&self) -> Metrics;
}

/// One readiness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check.
    pub name: &'static str,
    /// Why the check fails, or `None` if it passes.
    pub failure: Option<String>,
}
