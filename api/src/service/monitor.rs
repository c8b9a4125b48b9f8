//! The monitoring role of a node: status, readiness and metrics.

use bytes::Bytes;

use crate::metrics::Metrics;
use crate::status::{Diagnostics, Status};

/// Reports on a node, and collects the reports of the others. Nothing here needs a quorum.
pub trait Monitor {
    /// Returns what this node knows of the cluster. It does not touch the disk.
    fn status(&self) -> Status;

    /// Returns the measurements that complement the status. It does not touch the disk.
    fn diagnostics(&self) -> Diagnostics;

    /// Returns the checks that decide whether a proxy should send requests to this node.
    fn readiness(&self) -> Vec<Check>;

    /// Returns this node's metrics. It blocks, because some of them are read from the disk.
    fn metrics(&self) -> Metrics;

    /// Sets the source of the reports that this node gives to others. Only the first call counts.
    fn set_reporter(&self, reporter: Reporter);

    /// Asks every other node for its report, and waits about a second at most. The result has one
    /// entry for each node, sorted by name.
    fn peer_reports(&self, topic: Topic) -> impl Future<Output = Vec<PeerReport>> + Send;
}

/// The subject of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The node's status and diagnostics.
    Status,
    /// The node's request counters and disk usage.
    Stats,
}

/// Writes this node's report on a topic, or returns `None` if the node is stopping. The server
/// supplies it, because only the server knows its listeners and requests. It must not block.
pub type Reporter = Box<dyn Fn(Topic) -> Option<Bytes> + Send + Sync>;

/// Another node's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    /// The node's name.
    pub node: String,
    /// What its [`Reporter`] wrote. `None` if the node did not respond, or runs an older release.
    pub body: Option<Bytes>,
}

/// One readiness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check.
    pub name: &'static str,
    /// Why the check fails, or `None` if it passes.
    pub failure: Option<String>,
}

impl Check {
    /// The name of the check that the node's replicas have caught up since it started.
    pub const CAUGHT_UP: &str = "caught-up";
    /// The name of the check that a new or wiped node has its replicas and votes.
    pub const JOINED: &str = "joined";
    /// The name of the check that the node has space for writes.
    pub const STORAGE: &str = "storage-writable";
}
