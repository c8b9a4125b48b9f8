//! Cluster: what an operator sees of nodes, groups and shards, and may ask for.
//!
//! The JSON of `/v1/cluster` and `/v1/nodes`. A field or a word may be added; a reader ignores
//! fields that it does not know, and takes such words for `unknown`.

mod shards;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use shards::{Map, MapGroup, Moves, Progress, Transfer};

use crate::ShardSet;

/// What the meta group keeps for the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// How many replicas a group has, if there are so many nodes. `None`: the cluster is from
    /// release 0.1.0, and keeps its voters until this is set or its nodes change.
    pub replicas: Option<usize>,
    /// After how long a silent node is replaced. `None`: never.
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
    /// From 1 to [`NODES_MAX`](crate::limits::NODES_MAX).
    Replicas(usize),
    /// At least [`REPLACE_AFTER_MIN_MS`](crate::limits::REPLACE_AFTER_MIN_MS).
    ReplaceAfterMs(Option<u64>),
}

/// What an operator asks for. Asking twice is asking once, but for `AddGroup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOp {
    /// Moves leaders and replicas away from the node of this name.
    Drain(String),
    /// The same, even if groups are left with fewer than three voters.
    Shrink(String),
    /// Lets it hold replicas again.
    Undrain(String),
    /// Ends the id of a node that is drained or does not answer.
    Remove(String),
    /// Changes settings, all or none.
    Set(Vec<Setting>),
    /// Makes one more data group, which takes its share of the shards.
    AddGroup {
        /// How many replicas it has; `None`: `cluster.replicas`.
        replicas: Option<usize>,
    },
    /// Moves a group's shards away, and ends it.
    RemoveGroup {
        /// The group.
        gid: u32,
        /// The cluster's id, as consent that every row is deleted if this is the last group.
        last: Option<String>,
    },
    /// Takes that back.
    KeepGroup(u32),
    /// Moves shards to a group, and keeps them there.
    Pin {
        /// The shards.
        shards: ShardSet,
        /// The group.
        to: u32,
    },
    /// Lets them move again.
    Unpin(ShardSet),
    /// Spreads the leaders over the machines at once.
    BalanceLeaders,
}

/// The answer to an [`AdminOp`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// An [`Overview`] of this version or a later one knows of the order.
    pub version: u64,
    /// Nothing was changed: the steps are what would be done.
    pub dry_run: bool,
    /// The id of the node that the order names.
    pub node_id: Option<u64>,
    /// What is left to do in the cluster.
    pub steps: Vec<Step>,
    /// As `version`, for the number of the map.
    #[serde(default)]
    pub config: u64,
    /// The group that the order makes or names.
    #[serde(default)]
    pub group: Option<u32>,
    /// The shards that are left to move in the cluster.
    #[serde(default)]
    pub transfers: Vec<Transfer>,
    /// The leaders that the order changes.
    #[serde(default)]
    pub handovers: Vec<Handover>,
}

/// A group that another node shall lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The group.
    pub gid: u32,
    /// The node that leads it.
    pub from: String,
    /// The one that shall.
    pub to: String,
}

/// One thing that will happen to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Its group.
    pub gid: u32,
    /// Its node.
    pub node: String,
    /// The node's id: a wiped node has two for a while.
    pub node_id: u64,
    /// What happens.
    pub action: Action,
}

/// Nodes and replicas, as the node that answers knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// Grows with every change of nodes, replicas or settings.
    pub version: u64,
    /// Which forms the cluster uses: 0 while a node may run release 0.1.0.
    pub level: u32,
    /// The cluster's settings.
    pub settings: Settings,
    /// Its nodes, by id.
    pub nodes: Vec<Node>,
    /// The ids that have ended.
    pub removed: Vec<Removed>,
    /// All groups, also those without a replica on the node that answers.
    pub groups: Vec<Group>,
    /// What is left to do with replicas.
    pub steps: Vec<Step>,
    /// What an operator should see to.
    pub warnings: Vec<Warning>,
    /// The number of the latest [`Map`].
    #[serde(default)]
    pub config: u64,
    /// The shards that are moving or will move.
    #[serde(default)]
    pub transfers: Vec<Transfer>,
    /// What would spread the leaders over the machines.
    #[serde(default)]
    pub handovers: Vec<Handover>,
}

/// A node of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its id.
    pub node_id: u64,
    /// The peer address with which it joined.
    pub address: String,
    /// The boot id of its machine, if it was heard.
    pub machine: Option<String>,
    /// What it is to the cluster.
    pub state: NodeState,
    /// Whether it answered lately.
    pub reachable: bool,
    /// What it holds.
    pub replicas: Vec<Replica>,
}

/// A node whose id has ended. A later node may have its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// Its name.
    pub name: String,
    /// Its id.
    pub node_id: u64,
}

/// What a node holds of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The group.
    pub gid: u32,
    /// What the replica is to it.
    pub role: Role,
}

/// A group of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its id; 0 is the meta group.
    pub gid: u32,
    /// The name of the node that leads it, if known.
    pub leader: Option<String>,
    /// Shards it owns.
    pub shards: usize,
    /// Whether it comes, stays or goes.
    #[serde(default)]
    pub state: GroupState,
}

/// Something that does not mend itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// Its kind.
    pub code: WarningCode,
    /// What is wrong and who acts next, in a sentence.
    pub message: String,
}

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident $word:literal $meaning:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            $(#[doc = $meaning] #[serde(rename = $word)] $variant,)*
            /// A word of a later release.
            #[default]
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl $name {
            /// All that this release says.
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
    /// What a node is to the cluster.
    NodeState {
        Joining "joining" "It is taking replicas.";
        Active "active" "It holds replicas of data groups, or votes in the meta group.";
        Spare "spare" "No group needs it. It follows the meta group and answers requests.";
        Draining "draining" "Its replicas are moving away.";
        Drained "drained" "It only follows the meta group, and takes no replicas.";
        Leaving "leaving" "It was removed or wiped, and some group still has it.";
        Dead "dead" "It has been silent for `cluster.replace_after`, or since it was replaced.";
    }
}

words! {
    /// Whether a group comes, stays or goes.
    GroupState {
        Forming "forming" "It is new, and has had no leader yet.";
        Active "active" "It takes its share of the shards.";
        Leaving "leaving" "Its shards are moving away.";
        Closing "closing" "It was among the last groups, and its rows are being deleted.";
    }
}

words! {
    /// How far a [`Transfer`] is.
    Stage {
        Waiting "waiting" "It has not begun.";
        Copying "copying" "The shards are copied; their source still owns them.";
        Clearing "clearing" "The target owns them, and the source deletes its rows.";
    }
}

words! {
    /// What a replica is to its group.
    Role {
        Voter "voter" "It counts in majorities.";
        Learner "learner" "It has the group's data and no vote.";
        Waiting "waiting" "Its node is taking another replica first.";
        Copying "copying" "It is taking the group's data.";
    }
}

words! {
    /// What happens to a replica.
    Action {
        Copy "copy" "The node takes the group's data.";
        Promote "promote" "It becomes a voter.";
        Demote "demote" "It stops voting, and stays as a learner.";
        Drop "drop" "It leaves the group.";
    }
}

words! {
    /// The kinds of [`Warning`].
    WarningCode {
        NoSpare "no_spare" "No node can take the replicas of one that is dead or going.";
        NoMajority "no_majority" "Too few voters of a group answer: it cannot serve or heal.";
        SingleVoter "single_voter" "Of several nodes one votes: if it is lost, nothing heals.";
        UpgradePending "upgrade_pending" "Changes wait for nodes that may run release 0.1.0.";
        LoneSeeds "lone_seeds" "A node's `peer.seeds` names no other node of the cluster.";
        NoGroups "no_groups" "The cluster has no data group, and refuses writes.";
        MovesFail "moves_fail" "Moves between two groups were aborted several times in a row.";
    }
}

impl Overview {
    /// The newest node of this name.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().rfind(|node| node.name == name)
    }

    /// Whether it is from after the order that was answered with `plan`.
    #[must_use]
    pub fn knows(&self, plan: &Plan) -> bool {
        self.version >= plan.version && self.config >= plan.config
    }

    /// Whether the order that was answered with `plan` is carried out.
    #[must_use]
    pub fn has_done(&self, order: &AdminOp, plan: &Plan) -> bool {
        let node = self.nodes.iter().find(|node| Some(node.node_id) == plan.node_id);
        let gid = plan.group.unwrap_or_default();
        let group = self.groups.iter().find(|group| group.gid == gid);
        // What is held up elsewhere does not keep an order open.
        let rests = |concerns: &dyn Fn(&Transfer) -> bool| {
            self.transfers.iter().all(|it| it.obstacle.is_some() && !concerns(it))
        };
        self.knows(plan)
            && match order {
                AdminOp::Drain(_) | AdminOp::Shrink(_) => {
                    node.is_none_or(|node| node.state == NodeState::Drained)
                }
                AdminOp::Remove(_) => node.is_none(),
                AdminOp::Undrain(_) | AdminOp::Set(_) => {
                    !plan.steps.iter().any(|step| self.steps.contains(step))
                }
                AdminOp::AddGroup { .. } | AdminOp::KeepGroup(_) => {
                    // One that could not form is replaced by a later one.
                    let heir = self.groups.iter().find(|group| group.gid >= gid);
                    heir.is_none_or(|group| group.state != GroupState::Forming)
                        && self.groups.iter().all(|group| group.state != GroupState::Closing)
                        && rests(&|it| it.to == gid)
                }
                AdminOp::RemoveGroup { .. } => group.is_none(),
                AdminOp::Pin { shards, .. } | AdminOp::Unpin(shards) => {
                    rests(&|it| it.shards.overlaps(*shards))
                }
                AdminOp::BalanceLeaders => {
                    let changed = |gid| plan.handovers.iter().any(|it| it.gid == gid);
                    !self.handovers.iter().any(|it| changed(it.gid))
                        && !self.groups.iter().any(|it| changed(it.gid) && it.leader.is_none())
                }
            }
    }
}

// The names in release 0.2.0.
#[doc(hidden)]
pub use self::AdminOp as Order;
