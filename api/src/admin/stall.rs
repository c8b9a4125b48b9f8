//! Describes work that has waited too long on a node.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::GroupId;

/// What a node that has no defect of its own fails to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutOff {
    /// A leader that the other nodes reach, so they serve the requests that fail here.
    Leader,
    /// A majority of the meta group and of some data group. All nodes may be in that state.
    Majority,
}

/// What a node waits for in one group. An earlier stage can hold up the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StallStage"))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    /// A write to the log or to the node's identity.
    Sync,
    /// A checkpoint of the state.
    Checkpoint,
    /// The state machine.
    Apply,
    /// Its connections with a majority of the voters.
    Network,
    /// A message from a leader or, on the leader, from a majority.
    Contact,
    /// Its connections with the leader.
    Forwarding,
    /// Committed entries that it has not applied.
    Replication,
    /// On the leader: a majority that stores its entries.
    Commit,
    /// The result of a write that it has received.
    Write,
    /// A stage of a later release.
    #[serde(other)]
    Other,
}

impl Stage {
    /// The stages that this release measures, in order.
    pub const ALL: &[Self] = &[
        Self::Sync,
        Self::Checkpoint,
        Self::Apply,
        Self::Network,
        Self::Contact,
        Self::Forwarding,
        Self::Replication,
        Self::Commit,
        Self::Write,
    ];

    /// Returns the stage's name in JSON, metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sync => "sync",
            Self::Checkpoint => "checkpoint",
            Self::Apply => "apply",
            Self::Network => "network",
            Self::Contact => "contact",
            Self::Forwarding => "forwarding",
            Self::Replication => "replication",
            Self::Commit => "commit",
            Self::Write => "write",
            Self::Other => "other",
        }
    }

    /// Says what is wrong with a node that is stalled at this stage.
    pub fn symptom(self) -> &'static str {
        match self {
            Self::Sync => "its disk does not finish writes to the log",
            Self::Checkpoint => "its disk does not finish a checkpoint of the state",
            Self::Apply => "its state does not apply entries",
            Self::Network => "its connections with a majority are blocked",
            Self::Contact => "it has no contact with a leader and a majority",
            Self::Forwarding => "its connections with the leader are blocked",
            Self::Replication => "it lacks committed entries",
            Self::Commit => "no majority stores its entries",
            Self::Write => "its writes wait too long",
            Self::Other => "its work does not advance",
        }
    }

    /// Whether the stage is work on the node's own storage.
    pub fn is_storage(self) -> bool {
        matches!(self, Self::Sync | Self::Checkpoint | Self::Apply)
    }

    /// Whether a faulty leader can cause a wait at this stage on a sound node.
    pub fn depends_on_leader(self) -> bool {
        self > Self::Network
    }
}

/// Work of one node in one group that has waited for some seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Stall {
    /// The node's name.
    pub node: String,
    /// The group's id.
    pub gid: u32,
    /// What the node waits for.
    pub stage: Stage,
    /// For how long it has waited.
    pub waited_ms: u64,
    /// Whether the group's other voters can work without the node, so that it has stepped aside.
    pub at_fault: bool,
}

impl Stall {
    /// Describes a stall for which the node is not at fault.
    pub fn new(node: &str, group: GroupId, stage: Stage, waited: Duration) -> Self {
        let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        Self { node: node.to_owned(), gid: group.0, stage, waited_ms, at_fault: false }
    }
}
