//! The monitoring role of a node: status, readiness and metrics.

use bytes::Bytes;

use super::LogPosition;
use crate::metrics::Metrics;
use crate::query::Stats;
use crate::stall::CutOff;
use crate::status::{Diagnostics, Status};
use crate::timeline::Timeline;
use crate::{GroupId, NodeId};

/// Reports on a node, and collects the reports of the others. Nothing here needs a quorum.
pub trait Monitor {
    /// Returns what this node knows of the cluster. It does not touch the disk.
    fn status(&self) -> Status;

    /// Returns the measurements that complement the status. It does not touch the disk.
    fn diagnostics(&self) -> Diagnostics;

    /// Returns the checks that decide whether a proxy should send requests to this node.
    fn readiness(&self) -> Vec<Check>;

    /// Returns what this node has failed to reach for some seconds.
    fn cut_off(&self) -> Option<CutOff>;

    /// Whether this node fails requests that another node may serve: it is cut off, or at fault.
    fn is_stalled(&self) -> bool;

    /// Returns the cluster's timeline, once that is final.
    fn timeline(&self) -> Option<Timeline>;

    /// Returns the wall time that a majority of the nodes supports, in milliseconds since 1970.
    fn cluster_time_ms(&self) -> u64;

    /// Whether this node has had no working leader of an ordered collection for some seconds.
    fn lacks_leader(&self, collection: &str) -> bool;

    /// The group that has a row by this node's map. An ordered collection needs no key for that.
    fn group_of(&self, collection: &str, key: Option<&[u8]>) -> Option<GroupId>;

    /// Returns this node's metrics. It blocks, because some of them are read from the disk.
    fn metrics(&self) -> Metrics;

    /// Returns what this node knows of an ordered collection, without asking any other node.
    fn local_store(&self, name: String) -> impl Future<Output = LocalStore> + Send;

    /// Sets the source of the reports that this node gives to others. Only the first call counts.
    fn set_reporter(&self, reporter: Reporter);

    /// Asks every other node for its report, and waits about a second at most. The result has one
    /// entry for each node, sorted by name.
    fn peer_reports(&self, topic: Topic) -> impl Future<Output = Vec<PeerReport>> + Send;
}

/// One node's view of an ordered collection, which may be outdated.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalStore {
    /// The group that has the collection or would get it. Term and index are 0 without a replica.
    pub position: Option<LogPosition>,
    /// That group's leader, if the node is in contact with it and with a majority.
    pub leader: Option<NodeId>,
    /// The collection's size, if the node has a replica of that group.
    pub stats: Option<Stats>,
    /// The collection's revision in that replica, or 0.
    pub revision: u64,
    /// The size that the collection cannot exceed on this node.
    pub bytes_max: u64,
}

/// The subject of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The node's status and diagnostics.
    Status,
    /// The node's request counters and disk usage.
    Stats,
    /// The recent load of each client.
    Top,
    /// The latest slow requests.
    Slow,
    /// The log settings, and the latest warnings.
    Log,
}

/// Writes this node's report on a topic, or returns `None` if the node is stopping. The server
/// supplies it, because only the server knows its listeners and requests. It must not block.
pub type Reporter = Box<dyn Fn(Topic) -> Option<Bytes> + Send + Sync>;

/// Another node's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    /// The node's name.
    pub node: String,
    /// What its [`Reporter`] wrote. `None` if the node did not respond.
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
    /// The name of the check that the node's work advances, if that of the other nodes does.
    pub const PROGRESS: &str = "progress";
    /// The name of the check that the node has space for writes.
    pub const STORAGE: &str = "storage-writable";
}
