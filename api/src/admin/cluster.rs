//! The operator's view of nodes, groups and shards, and the operations that change them.
//!
//! These types are the JSON of `/v1/cluster` and `/v1/nodes`. A later release may add fields and
//! enum values. A reader ignores unknown fields, and reads unknown values as `unknown`.

mod placement;
mod request;
mod shards;
mod upgrade;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use placement::{ClusterSettings, FullOverview, PlacementSettings, PlacementStatus};
pub use request::{AdminRequest, AdminResponse, PlacementChange};
pub use shards::{Map, MapGroup, Moves, Progress, Transfer};
pub use upgrade::{FinishedUpgrade, OpenUpgrade};

use crate::ShardSet;

/// The cluster-wide settings, which the meta group stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Settings {
    /// The number of replicas per group, if there are enough nodes. `None` in a cluster from
    /// release 0.1.0, which keeps its voters until this is set or its nodes change.
    pub replicas: Option<usize>,
    /// How long a node may be unreachable before it is replaced. `None` means never.
    pub replace_after_ms: Option<u64>,
}

impl Default for Settings {
    fn default() -> Self {
        Self { replicas: Some(5), replace_after_ms: Some(600_000) }
    }
}

/// One of the [`Settings`], with its new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Setting {
    /// Sets [`Settings::replicas`], from 1 to [`REPLICAS_MAX`](crate::limits::REPLICAS_MAX).
    Replicas(usize),
    /// Sets [`Settings::replace_after_ms`], to `None` or at least
    /// [`REPLACE_AFTER_MIN_MS`](crate::limits::REPLACE_AFTER_MIN_MS).
    ReplaceAfterMs(Option<u64>),
}

/// An operation that changes the cluster. All are idempotent, except `AddGroup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOp {
    /// Moves leaders and replicas away from the node with this name.
    Drain(String),
    /// Drains the node, even if that leaves groups with fewer than three voters.
    Shrink(String),
    /// Lets a drained node hold replicas again.
    Undrain(String),
    /// Removes a node that is drained or unreachable. Its id is never used again.
    Remove(String),
    /// Changes settings atomically.
    Set(Vec<Setting>),
    /// Adds a data group, which takes its share of the shards.
    AddGroup {
        /// The number of replicas, or `None` for `cluster.replicas`.
        replicas: Option<usize>,
    },
    /// Moves a group's shards away, and then removes the group.
    RemoveGroup {
        /// The group's id.
        gid: u32,
        /// The cluster's id, to confirm that every row is deleted if this is the last group.
        last: Option<String>,
    },
    /// Cancels the removal of a group.
    KeepGroup(u32),
    /// Moves shards to a group, and keeps them there.
    Pin {
        /// The shards to pin.
        shards: ShardSet,
        /// The target group's id.
        to: u32,
    },
    /// Unpins shards, so that they may move again.
    Unpin(ShardSet),
    /// Balances the leaders across the machines immediately.
    BalanceLeaders,
}

/// The response to an admin operation: the work that the cluster has left to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Plan {
    /// A cluster overview with this version or a later one reflects the operation.
    pub version: u64,
    /// If true, nothing was changed, and the plan shows what would be done.
    pub dry_run: bool,
    /// The id of the node that the operation names, if any.
    pub node_id: Option<u64>,
    /// The replica changes that remain in the whole cluster.
    pub steps: Vec<Step>,
    /// A shard map with this number or a later one reflects the operation.
    #[serde(default)]
    pub config: u64,
    /// The id of the group that the operation creates or names, if any.
    #[serde(default)]
    pub group: Option<u32>,
    /// The shard moves that remain in the whole cluster.
    #[serde(default)]
    pub transfers: Vec<Transfer>,
    /// The leadership transfers that the operation causes.
    #[serde(default)]
    pub handovers: Vec<Handover>,
}

/// A planned leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Handover {
    /// The group's id.
    pub gid: u32,
    /// The name of the current leader.
    pub from: String,
    /// The name of the next leader.
    pub to: String,
}

/// A planned change to one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// The id of the replica's group.
    pub gid: u32,
    /// The name of the replica's node.
    pub node: String,
    /// The node's id. A wiped node has two for a while.
    pub node_id: u64,
    /// What happens to the replica.
    pub action: Action,
}

/// The cluster's nodes, groups and pending work, as the responding node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Cluster"))]
pub struct Overview {
    /// The topology version, which grows with every change of nodes, replicas or settings.
    pub version: u64,
    /// The cluster version, which determines the formats in use.
    pub level: u32,
    /// The cluster's settings.
    pub settings: Settings,
    /// The nodes, ordered by id.
    pub nodes: Vec<Node>,
    /// The nodes that were removed.
    pub removed: Vec<Removed>,
    /// All groups, including those without a replica on the responding node.
    pub groups: Vec<Group>,
    /// The replica changes that remain.
    pub steps: Vec<Step>,
    /// The conditions that need an operator.
    pub warnings: Vec<Warning>,
    /// The number of the latest shard map.
    #[serde(default)]
    pub config: u64,
    /// The shards that are moving or will move.
    #[serde(default)]
    pub transfers: Vec<Transfer>,
    /// The leadership transfers that would balance the leaders across the machines.
    #[serde(default)]
    pub handovers: Vec<Handover>,
}

/// A node of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Node {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub node_id: u64,
    /// The peer address with which the node joined.
    pub address: String,
    /// The boot id of the node's machine, if known.
    pub machine: Option<String>,
    /// The node's state in the cluster.
    pub state: NodeState,
    /// Whether the node has responded recently.
    pub reachable: bool,
    /// The replicas that the node holds.
    pub replicas: Vec<Replica>,
}

/// A node that was removed. A later node may have the same name, but not the same id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RemovedNode"))]
pub struct Removed {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub node_id: u64,
}

/// A node's replica of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Replica {
    /// The group's id.
    pub gid: u32,
    /// The replica's role in the group.
    pub role: Role,
}

/// A group of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Group {
    /// The group's id. 0 is the meta group.
    pub gid: u32,
    /// The name of the group's leader, if known.
    pub leader: Option<String>,
    /// The number of shards that the group owns.
    pub shards: usize,
    /// The group's lifecycle state.
    #[serde(default)]
    pub state: GroupState,
}

/// A problem that the cluster cannot fix by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Warning {
    /// The kind of problem.
    pub code: WarningCode,
    /// A sentence that says what is wrong, and what to do about it.
    pub message: String,
}

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident $word:literal $meaning:literal;)* }) => {
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        $(#[$doc])*
        pub enum $name {
            $(#[doc = $meaning] #[serde(rename = $word)] $variant,)*
            /// A value from a later release.
            #[default]
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl $name {
            /// All values that this release knows, without `Unknown`.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$variant => $word,)*
                    Self::Unknown => "unknown",
                })
            }
        }
    };
}

words! {
    /// The state of a node in the cluster.
    NodeState {
        Joining "joining" "The node is receiving replicas.";
        Active "active" "The node holds replicas of data groups, or votes in the meta group.";
        Spare "spare" "No group needs the node. It follows the meta group and serves requests.";
        Draining "draining" "The node's replicas are moving away.";
        Drained "drained" "The node only follows the meta group, and takes no replicas.";
        Leaving "leaving" "The node was removed or wiped, but is still a member of some group.";
        Dead "dead" "The node has been down for `cluster.replace_after`, or since it was replaced.";
    }
}

words! {
    /// The lifecycle state of a group.
    GroupState {
        Forming "forming" "The group is new, and has had no leader yet.";
        Active "active" "The group takes its share of the shards.";
        Leaving "leaving" "The group is being removed, and its shards are moving away.";
        Closing "closing" "The group was among the last ones, and its rows are being deleted.";
    }
}

words! {
    /// The stage of a shard move.
    Stage {
        Waiting "waiting" "The move has not begun.";
        Copying "copying" "The shards are being copied, and the source still owns them.";
        Clearing "clearing" "The target owns the shards, and the source is deleting its rows.";
    }
}

words! {
    /// The role of a replica in its group.
    #[cfg_attr(feature = "schema", schemars(rename = "ReplicaRole"))]
    Role {
        Voter "voter" "The replica counts towards majorities.";
        Learner "learner" "The replica has the group's data, but no vote.";
        Waiting "waiting" "The replica waits until its node has copied another one.";
        Copying "copying" "The replica is copying the group's data.";
    }
}

words! {
    /// A change to a replica.
    Action {
        Copy "copy" "The node copies the group's data.";
        Promote "promote" "The replica becomes a voter.";
        Demote "demote" "The replica stops voting, and becomes a learner.";
        Drop "drop" "The replica leaves the group.";
    }
}

words! {
    /// The kind of a warning.
    WarningCode {
        NoSpare "no_spare" "No node can take over the replicas of one that is dead or leaving.";
        NoMajority "no_majority" "A group has lost its majority, and cannot serve or recover.";
        SingleVoter "single_voter" "Only one of several nodes votes, so its loss is unrecoverable.";
        UpgradePending "upgrade_pending" "Some nodes need an upgrade, or may need one.";
        LoneSeeds "lone_seeds" "A node's `peer.seeds` names no other node of the cluster.";
        NoGroups "no_groups" "The cluster has no data group, and rejects writes.";
        MovesFail "moves_fail" "Moves between two groups were aborted several times in a row.";
    }
}

impl Overview {
    /// Returns the newest node with this name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().rfind(|node| node.name == name)
    }

    /// Returns whether this overview reflects the operation that returned `plan`.
    pub fn knows(&self, plan: &Plan) -> bool {
        self.version >= plan.version && self.config >= plan.config
    }

    /// Returns whether the operation that returned `plan` is complete.
    pub fn has_done(&self, op: &AdminOp, plan: &Plan) -> bool {
        let node = self.nodes.iter().find(|node| Some(node.node_id) == plan.node_id);
        let gid = plan.group.unwrap_or_default();
        let group = self.groups.iter().find(|group| group.gid == gid);
        // An unrelated move that is blocked does not keep the operation open.
        let settled = |concerns: &dyn Fn(&Transfer) -> bool| {
            self.transfers.iter().all(|transfer| transfer.obstacle.is_some() && !concerns(transfer))
        };

        self.knows(plan)
            && match op {
                AdminOp::Drain(_) | AdminOp::Shrink(_) => {
                    node.is_none_or(|node| node.state == NodeState::Drained)
                }
                AdminOp::Remove(_) => node.is_none(),
                AdminOp::Undrain(_) | AdminOp::Set(_) => {
                    !plan.steps.iter().any(|step| self.steps.contains(step))
                }
                AdminOp::AddGroup { .. } | AdminOp::KeepGroup(_) => {
                    // A group that fails to form is replaced by one with a higher id.
                    let successor = self.groups.iter().find(|group| group.gid >= gid);
                    successor.is_none_or(|group| group.state != GroupState::Forming)
                        && self.groups.iter().all(|group| group.state != GroupState::Closing)
                        && settled(&|transfer| transfer.to == gid)
                }
                AdminOp::RemoveGroup { .. } => group.is_none(),
                AdminOp::Pin { shards, .. } | AdminOp::Unpin(shards) => {
                    settled(&|transfer| transfer.shards.overlaps(*shards))
                }
                AdminOp::BalanceLeaders => {
                    let changed = |gid| plan.handovers.iter().any(|handover| handover.gid == gid);
                    !self.handovers.iter().any(|handover| changed(handover.gid))
                        && !self
                            .groups
                            .iter()
                            .any(|group| changed(group.gid) && group.leader.is_none())
                }
            }
    }
}

/// Returns a sort key for the overviews of different nodes. The newest has the greatest key.
///
/// The key compares the number of topology and shard map changes that the node has seen, and then
/// the number of nodes that it can reach.
pub fn freshness(overview: &Overview) -> (u64, usize) {
    let changes = overview.version.saturating_add(overview.config);
    (changes, overview.nodes.iter().filter(|node| node.reachable).count())
}
