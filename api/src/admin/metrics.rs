//! A running node's measurements at one moment.
//!
//! The server's catalogue of metrics gives these values their names and help texts. A value that
//! the node cannot know yet is absent, never zero.

use crate::id::{GroupId, NodeId};

/// The contents of a histogram at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Distribution {
    /// Each upper bound, with the cumulative number of observations at or below it.
    pub buckets: Vec<(f64, u64)>,
    /// The total number of observations.
    pub count: u64,
    /// The sum of all observations.
    pub sum: f64,
}

/// All measurements of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics {
    /// Every group with a replica on this node.
    pub groups: Vec<GroupMetrics>,
    /// The log, once it is open.
    pub log: Option<LogMetrics>,
    /// The space on the data directory's disk, once it is known.
    pub space: Option<DiskSpace>,
    /// The scrubber, once it runs.
    pub scrub: Option<ScrubMetrics>,
    /// The name of each other node, and whether it has responded recently.
    pub peers: Vec<(String, bool)>,
    /// The traffic with each other member.
    pub traffic: Vec<PeerTraffic>,
}

/// The traffic between this node and another, over all groups.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerTraffic {
    /// The other node.
    pub node: NodeId,
    /// The bytes sent to it, before encryption.
    pub sent_bytes: u64,
    /// The bytes received from it, after decryption.
    pub received_bytes: u64,
    /// The number of hellos that got no response.
    pub failed_hellos: u64,
    /// The seconds from each other hello to its response.
    pub round_trips: Distribution,
}

/// The measurements of one group's replica.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMetrics {
    /// The group's id.
    pub group: GroupId,
    /// The measurements of Raft.
    pub raft: RaftMetrics,
    /// The measurements of the state machine.
    pub state: StateMetrics,
}

/// One group's Raft state, as this node's replica sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RaftMetrics {
    /// Whether the group has a known leader.
    pub has_leader: bool,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// The number of leader changes that this node has seen.
    pub leader_changes: u64,
    /// The last index that this node knows to be committed.
    pub committed: u64,
    /// The last index that this node has applied.
    pub applied: u64,
    /// On the leader: each other member's name, and the number of committed entries that it is not
    /// known to have.
    pub lags: Vec<(String, u64)>,
    /// The number of commands that wait to be proposed.
    pub pending: usize,
    /// The number of commands whose batch was rejected or got no response.
    pub failed: u64,
    /// The number of commands forwarded to the leader.
    pub forwarded: u64,
    /// The bytes of log written since the last snapshot.
    pub log_bytes_behind_snapshot: u64,
    /// The number of incoming snapshot transfers that were interrupted or rejected.
    pub arrivals_failed: u64,
    /// The seconds that each write waited for its batch.
    pub write_waits: Distribution,
    /// The seconds from submitting each batch of writes to its results.
    pub write_batches: Distribution,
    /// On the leader: the seconds from proposing each entry until a majority had it.
    pub commits: Distribution,
    /// The seconds that each linearizable read waited for its read index.
    pub read_waits: Distribution,
}

/// The measurements of one group's state machine.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateMetrics {
    /// The seconds to apply each transaction of entries.
    pub apply: Distribution,
    /// The seconds to commit each transaction to LMDB.
    pub commit: Distribution,
    /// The seconds to build each snapshot.
    pub build: Distribution,
    /// The seconds to install each snapshot.
    pub install: Distribution,
    /// The number of snapshots that were postponed because the disk was nearly full.
    pub builds_deferred: u64,
    /// The size of the newest snapshot, if there is one.
    pub snapshot_bytes: Option<u64>,
    /// The bytes in pages that hold data. `None` while the state is being replaced.
    pub used_bytes: Option<u64>,
}

/// The measurements of the log, which all groups share.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogMetrics {
    /// The seconds to write and sync each batch.
    pub sync: Distribution,
    /// The number of entries in each batch.
    pub entries: Distribution,
    /// The bytes in pages that hold data. `None` once the log is closed.
    pub used_bytes: Option<u64>,
}

/// The space on the disk that holds a node's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The free space.
    pub free_bytes: u64,
    /// The free space below which the disk counts as full.
    pub reserve_bytes: u64,
}

impl DiskSpace {
    /// Returns whether the free space is below the reserve.
    pub fn is_short(&self) -> bool {
        self.free_bytes < self.reserve_bytes
    }
}

/// The scrubber's progress since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubMetrics {
    /// The number of rows and entries that were read and found intact.
    pub rows: u64,
    /// The number of complete passes over all data.
    pub passes: u64,
    /// When the last pass ended, by this node's clock. `None` before the first.
    pub last_pass_ms: Option<u64>,
}
