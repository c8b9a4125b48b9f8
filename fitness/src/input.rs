//! What a node knows of itself and of the others at one tick. All of it comes from memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use api::{GroupId, NodeId};

use crate::life::Cause;
use crate::report::ProgressReport;
use crate::successors::{Candidate, Room};

/// The samples of one tick.
#[derive(Debug, Default)]
pub struct Input {
    /// This node.
    pub me: NodeId,
    /// Its disk.
    pub disk: DiskSample,
    /// The other nodes of the cluster.
    pub peers: BTreeMap<NodeId, PeerSample>,
    /// The groups that have formed, with or without a replica here.
    pub groups: BTreeMap<GroupId, GroupSample>,
}

/// The node's disk.
#[derive(Debug, Default)]
pub struct DiskSample {
    /// The number of the pending write to the log.
    pub log_write: Option<u64>,
    /// The number of the pending write to the node's identity.
    pub identity_write: Option<u64>,
    /// Its free space.
    pub room: Room,
}

/// Another node.
#[derive(Debug, Default)]
pub struct PeerSample {
    /// The time since its last hello or response.
    pub unheard: Duration,
    /// For how long connections between the two nodes have been blocked, either way.
    pub blocked: Duration,
    /// Its report, if that is recent.
    pub report: Option<Arc<ProgressReport>>,
    /// How well it would lead, if it is reachable.
    pub candidate: Option<Candidate>,
}

/// One group.
#[derive(Debug, Default)]
pub struct GroupSample {
    /// The voters, according to the open replica or else the topology.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The leader to which this node sends its requests.
    pub leader: Option<NodeId>,
    /// The numbers of this node's writes that have no result yet.
    pub unresolved: Range<u64>,
    /// The wait of a write that has recently timed out.
    pub timed_out: Duration,
    /// This node's replica.
    pub presence: Presence,
    /// Why the replica's state should be replaced.
    pub finding: Option<Cause>,
}

/// What the topology and the node's files say about its replica.
#[derive(Debug, Default)]
pub enum Presence {
    /// The node has none.
    #[default]
    Absent,
    /// It is new, and does not vote yet.
    Copying,
    /// It is closed until its state is replaced.
    Closed(Cause),
    /// It takes part in the group.
    Open(ReplicaSample),
}

/// An open replica.
#[derive(Debug, Default)]
pub struct ReplicaSample {
    /// The leader that it follows.
    pub leader: Option<NodeId>,
    /// The time since it heard a leader or, on the leader, a majority. `None` if it never has.
    pub since_contact: Option<Duration>,
    /// The index of its last entry.
    pub last: u64,
    /// The index up to which its log is on the disk.
    pub flushed: u64,
    /// The index up to which it knows its entries to be committed.
    pub committed: u64,
    /// The group's commit index, according to the leader.
    pub leader_committed: u64,
    /// The index up to which its state has applied the log.
    pub applied: u64,
    /// The group time of that entry.
    pub applied_ms: u64,
    /// The number of the pending checkpoint.
    pub checkpoint: Option<u64>,
    /// The number of the state machine's pending work.
    pub apply: Option<u64>,
    /// On the leader, the number of entries by which each other voter lags.
    pub lags: BTreeMap<NodeId, u64>,
    /// Whether it has yet to catch up with what was committed before the node started.
    pub is_behind: bool,
    /// Whether it is receiving a snapshot.
    pub is_receiving: bool,
    /// Whether it rejects entries for lack of space.
    pub lacks_space: bool,
}

impl GroupSample {
    pub(crate) fn replica(&self) -> Option<&ReplicaSample> {
        if let Presence::Open(replica) = &self.presence { Some(replica) } else { None }
    }

    /// Returns the replica if it leads.
    pub(crate) fn led_by(&self, me: NodeId) -> Option<&ReplicaSample> {
        self.replica().filter(|replica| replica.leader == Some(me))
    }

    pub(crate) fn receives_copy(&self) -> bool {
        match &self.presence {
            Presence::Absent => false,
            Presence::Copying | Presence::Closed(_) => true,
            Presence::Open(replica) => replica.is_receiving,
        }
    }
}
