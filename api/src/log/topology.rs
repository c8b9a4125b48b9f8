//! Topology: which nodes does the cluster have, and which of them hold each group?
//!
//! The meta group decides it, one [`Change`] at a time. It says what is wanted; who votes at
//! this moment stands in each group's own log. Its form in the log, on disks and between nodes
//! is JSON.
//!
//! # Invariants
//!
//! * M5: the id of a node or a group is given once. A node's ends only when no group has it.
//! * M6: only a replica that has caught up votes, and only one that votes no more leaves.
//! * M7: a node copies one replica at a time, and gets none of a group before it has deleted
//!   its last one.

mod change;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use change::{Change, Move};

use crate::backup::BackupId;
use crate::cluster::Settings;
use crate::codec::Malformed;
use crate::limits::GROUPS_MAX;
use crate::{GroupId, Member, NodeId};

/// Fewer voters survive no loss: only [`Change::Shrink`] takes a group below it.
pub const VOTERS_MIN: usize = 3;

/// Nodes and replicas, as of one entry of the meta group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// Grows with every change.
    pub version: u64,
    /// The [cluster version](crate::version).
    #[serde(rename = "level")]
    pub cluster_version: u32,
    /// The cluster's settings.
    pub settings: Settings,
    /// Every node that ever had an id.
    pub nodes: BTreeMap<NodeId, Node>,
    /// Every group, the meta group included.
    pub groups: BTreeMap<GroupId, Placement>,
    /// The highest id of a group that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ended: Option<GroupId>,
    /// Rights are on. A node knows this from its identity, before it has the rights themselves.
    #[serde(rename = "has_rights", default, skip_serializing_if = "std::ops::Not::not")]
    pub auth_enabled: bool,
    /// The backup that is going in. Until it is, the cluster serves nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<BackupId>,
}

/// A node on record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// Who it is.
    pub member: Member,
    /// What was decided of it.
    pub state: State,
    /// It holds only the meta group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub controller: bool,
}

/// What was decided of a node. Whether it answers is not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It may hold replicas.
    Active,
    /// It shall only follow the meta group.
    Draining,
    /// Its id ends as soon as no group has it. Until then its votes count.
    Leaving,
    /// Its id has ended.
    Removed,
}

/// Where one group's replicas are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    /// The topology's version when the wanted members or voters changed last.
    pub version: u64,
    /// The group has reported that they are its committed membership.
    pub settled: bool,
    /// Who shall vote.
    pub voters: BTreeSet<NodeId>,
    /// Who did when the group reported last.
    pub settled_voters: BTreeSet<NodeId>,
    /// Its replicas, also those that come and go.
    pub replicas: BTreeMap<NodeId, Replica>,
    /// How many it shall have; `None`: `cluster.replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// Whether the group comes, stays or goes.
    #[serde(rename = "life", default, skip_serializing_if = "GroupState::is_active")]
    pub state: GroupState,
}

/// The life of a group, in order. One that has ended is not on record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// It has had no leader yet. Its voters are its first membership, and cannot change.
    Forming,
    /// It may get shards.
    #[default]
    Active,
    /// It gives its shards away.
    Leaving,
    /// No group was left to take them: it stops serving, and its rows are deleted.
    Closing,
}

impl GroupState {
    fn is_active(&self) -> bool {
        *self == Self::Active
    }
}

/// One replica of a group on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replica {
    /// The topology's version when the replica was added; 0 for initial members. It tells this
    /// replica from earlier ones of the same group on the same node.
    #[serde(rename = "stay")]
    pub id: u64,
    /// How far it is.
    pub phase: Phase,
}

/// The life of a replica, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Wanted; it is not its turn on its node.
    Waiting,
    /// A learner that takes the group's data.
    Copying,
    /// It has caught up, and may vote.
    Ready,
    /// The group shall drop it.
    Leaving,
    /// The group has committed that; the node shall delete it.
    Left,
}

impl Phase {
    /// Whether the replica is open on its node, and belongs into the group's membership.
    #[must_use]
    pub fn is_member(self) -> bool {
        matches!(self, Self::Copying | Self::Ready)
    }
}

impl Default for Topology {
    fn default() -> Self {
        let settings = Settings { replicas: None, ..Settings::default() };
        Self {
            version: 0,
            cluster_version: 0,
            settings,
            nodes: BTreeMap::new(),
            groups: BTreeMap::new(),
            last_ended: None,
            auth_enabled: false,
            restoring: None,
        }
    }
}

impl Topology {
    /// With these founders, who all vote in the meta group and in so many data groups.
    #[must_use]
    pub fn founded(self, founders: BTreeMap<NodeId, Member>, groups: u32) -> Self {
        let placement = Placement::founded(founders.keys().copied().collect(), 0);
        let node = |(id, member)| (id, Node { member, state: State::Active, controller: false });
        Self {
            nodes: founders.into_iter().map(node).collect(),
            groups: (0..=groups.min(GROUPS_MAX))
                .map(|gid| (GroupId(gid), placement.clone()))
                .collect(),
            ..self
        }
    }

    /// The data groups.
    pub fn data_groups(&self) -> impl DoubleEndedIterator<Item = (GroupId, &Placement)> {
        self.groups.range(GroupId(1)..).map(|(gid, placement)| (*gid, placement))
    }

    /// How far a data group is in its life.
    #[must_use]
    pub fn group_state(&self, group: GroupId) -> Option<GroupState> {
        self.groups.get(&group).filter(|_| group != GroupId::META).map(|placement| placement.state)
    }

    /// The highest id that a group has had.
    #[must_use]
    pub fn last_group(&self) -> GroupId {
        self.groups.keys().next_back().copied().max(self.last_ended).unwrap_or_default()
    }

    /// Whether the group was there, and is gone for good.
    #[must_use]
    pub fn has_ended(&self, group: GroupId) -> bool {
        Some(group) <= self.last_ended && !self.groups.contains_key(&group)
    }

    /// The nodes that are not removed.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = (NodeId, &Member)> {
        let nodes = self.nodes.iter().filter(|(_, node)| node.state != State::Removed);
        nodes.map(|(id, node)| (*id, &node.member))
    }

    /// The nodes that may hold replicas, dead or alive.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, node)| node.state == State::Active).map(|(id, _)| *id)
    }

    /// Those of them that may hold replicas of this group.
    pub fn hosts(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        self.active().filter(move |id| self.may_host(*id, group))
    }

    /// Whether the node is one of them.
    #[must_use]
    pub fn may_host(&self, node: NodeId, group: GroupId) -> bool {
        let may =
            |it: &Node| it.state == State::Active && (group == GroupId::META || !it.controller);
        self.nodes.get(&node).is_some_and(may)
    }

    /// The newest node of this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<(NodeId, &Node)> {
        self.nodes.iter().rfind(|(_, node)| node.member.name == name).map(|(id, node)| (*id, node))
    }

    /// What was decided of a node.
    #[must_use]
    pub fn state(&self, node: NodeId) -> Option<State> {
        self.nodes.get(&node).map(|node| node.state)
    }

    /// A node's replica of a group.
    #[must_use]
    pub fn replica(&self, group: GroupId, node: NodeId) -> Option<Replica> {
        self.groups.get(&group)?.replicas.get(&node).copied()
    }

    /// All replicas of a node.
    pub fn replicas_of(&self, node: NodeId) -> impl Iterator<Item = (GroupId, Replica)> {
        self.groups.iter().filter_map(move |(gid, it)| Some((*gid, *it.replicas.get(&node)?)))
    }

    /// Whether the node is taking a replica (M7).
    #[must_use]
    pub fn is_copying(&self, node: NodeId) -> bool {
        self.replicas_of(node).any(|(_, replica)| replica.phase == Phase::Copying)
    }
}

impl Placement {
    /// Of a group that begins with these voters, in this version of the topology.
    #[must_use]
    pub fn founded(voters: BTreeSet<NodeId>, version: u64) -> Self {
        let replica = Replica { id: version, phase: Phase::Ready };
        let replicas = voters.iter().map(|id| (*id, replica)).collect();
        let settled_voters = voters.clone();
        Self { version, settled: true, voters, settled_voters, replicas, ..Self::default() }
    }

    /// How far the node's replica is.
    #[must_use]
    pub fn phase(&self, node: NodeId) -> Option<Phase> {
        self.replicas.get(&node).map(|replica| replica.phase)
    }

    /// The nodes whose replicas are in such a phase.
    pub fn nodes(&self, is: impl Fn(Phase) -> bool) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().filter(move |(_, replica)| is(replica.phase)).map(|(id, _)| *id)
    }
}

/// The form of a [`Topology`] or a [`Change`].
#[must_use]
pub fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("a topology is plain data").into()
}

/// Reads a form back. Nothing in it is skipped (A1).
pub fn decode<T: Serialize + DeserializeOwned>(form: &[u8]) -> Result<T, Malformed> {
    let value = serde_json::from_slice(form).ok().filter(|value| encode(value) == form);
    value.ok_or(Malformed::UnknownForm { field: "topology" })
}

// The names in release 0.2.0.
#[doc(hidden)]
pub use {
    self::GroupState as Life,
    crate::version::{LATEST as LEVEL, NODE_CHANGES as NODES_LEVEL},
};
