//! Figures: what a running node measures of itself, at one moment.
//!
//! Values without names: what each is called, and what it means to an
//! operator, stands in the server's catalogue of metrics. What a node cannot
//! know yet is absent, never zero.

use crate::id::GroupId;
use crate::meter::Distribution;

/// What a node measures of itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics {
    /// Every group with a replica here.
    pub groups: Vec<GroupMetrics>,
    /// The log, once it is open.
    pub log: Option<LogMetrics>,
    /// The disk under all of it.
    pub space: Option<DiskSpace>,
    /// The scrubber, once it runs.
    pub scrub: Option<ScrubMetrics>,
    /// The other nodes, by name, and whether they answered lately.
    pub peers: Vec<(String, bool)>,
}

/// One group's replica.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMetrics {
    /// Which group.
    pub group: GroupId,
    /// The consensus.
    pub raft: RaftMetrics,
    /// The state.
    pub state: StateMetrics,
}

/// One group's consensus, as its replica sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RaftMetrics {
    /// Somebody leads it.
    pub has_leader: bool,
    /// This node does.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// Leaders seen to take office.
    pub leader_changes: u64,
    /// The last committed index known here.
    pub committed: u64,
    /// The last index applied here.
    pub applied: u64,
    /// On the leader: each other member's name, and how many committed entries
    /// it is not known to have.
    pub lags: Vec<(String, u64)>,
    /// Commands that wait to be proposed.
    pub pending: usize,
    /// Commands whose batch was refused or got no answer.
    pub failed: u64,
    /// Commands sent on to the leader.
    pub forwarded: u64,
    /// Bytes of log since the last snapshot.
    pub log_bytes_behind_snapshot: u64,
    /// Snapshots from a peer that broke off or were refused.
    pub arrivals_failed: u64,
    /// Writes that waited for their batch, seconds.
    pub write_waits: Distribution,
    /// Batches of writes, from the queue to their answers, seconds.
    pub write_batches: Distribution,
    /// On the leader: entries, from their proposal to a majority, seconds.
    pub commits: Distribution,
    /// Linearizable reads that waited for their index, seconds.
    pub read_waits: Distribution,
}

/// One group's state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateMetrics {
    /// Transactions of applied entries, seconds.
    pub apply: Distribution,
    /// Snapshots built, seconds.
    pub build: Distribution,
    /// Snapshots installed, seconds.
    pub install: Distribution,
    /// Snapshots not built because the disk is nearly full.
    pub builds_deferred: u64,
    /// Size of the newest snapshot, if there is one.
    pub snapshot_bytes: Option<u64>,
    /// Bytes of pages that hold data; absent while the state is replaced.
    pub used_bytes: Option<u64>,
}

/// The log of all groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogMetrics {
    /// Batches made durable, seconds: written and synced.
    pub sync: Distribution,
    /// Entries in each of them.
    pub entries: Distribution,
    /// Bytes of pages that hold data; absent once it is closed.
    pub used_bytes: Option<u64>,
}

/// The disk a node's data lies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// What is free.
    pub free_bytes: u64,
    /// Below this, there is no room for writes.
    pub reserve_bytes: u64,
}

impl DiskSpace {
    /// Whether there is no room for writes.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.free_bytes < self.reserve_bytes
    }
}

/// What a node's scrubber did since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubMetrics {
    /// Rows and entries that it read and found to be what was written.
    pub rows: u64,
    /// Times that it read everything.
    pub passes: u64,
    /// When it ended the last of them, by this node's clock; absent before the first.
    pub last_pass_ms: Option<u64>,
}

// The names in release 0.2.0.
#[doc(hidden)]
pub use self::DiskSpace as SpaceFigures;
#[doc(hidden)]
pub use self::GroupMetrics as GroupFigures;
#[doc(hidden)]
pub use self::LogMetrics as LogFigures;
#[doc(hidden)]
pub use self::Metrics as Figures;
#[doc(hidden)]
pub use self::RaftMetrics as RaftFigures;
#[doc(hidden)]
pub use self::ScrubMetrics as ScrubFigures;
#[doc(hidden)]
pub use self::StateMetrics as StateFigures;
