//! The cluster's topology: its nodes, and the placement of each group's replicas on them.
//!
//! The meta group updates the topology one [`TopologyChange`] at a time. It describes the desired
//! state; the current voters of a group are recorded in that group's own log. The topology is
//! encoded as JSON in the log, on disk and between nodes.
//!
//! # Invariants
//!
//! * M5: node and group ids are never reused. A node is removed only once no group has a replica
//!   on it.
//! * M6: a replica votes only after it has caught up, and leaves only after it has lost its vote.
//! * M7: a node copies one replica at a time. It gets a new replica of a group only after it has
//!   deleted the previous one.

mod change;
#[cfg(test)]
mod tests;
mod zone;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use change::{Move, PlacementSetting, TopologyChange};
pub use zone::{InvalidZone, Zone};

use crate::backup::BackupId;
use crate::cluster::Settings;
use crate::codec::Malformed;
use crate::limits::GROUPS_MAX;
use crate::timeline::RestoredAs;
use crate::{GroupId, Member, NodeId};

/// The fewest voters that survive the loss of one. Only [`TopologyChange::Shrink`] takes a group
/// below it.
pub const VOTERS_MIN: usize = 3;

/// The cluster's nodes and replicas, as of one entry in the meta group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// The topology's version, which every change increments.
    pub version: u64,
    /// The [cluster version](crate::version).
    #[serde(rename = "level")]
    pub cluster_version: u32,
    /// The cluster's settings.
    pub settings: Settings,
    /// Every node that ever had an id.
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// Every group, the meta group included.
    pub groups: BTreeMap<GroupId, Placement>,
    /// The highest id among the groups that have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ended: Option<GroupId>,
    /// Whether auth is enabled. The node's identity stores the topology, so the node knows this
    /// before it has the auth store.
    #[serde(rename = "has_rights", default, skip_serializing_if = "std::ops::Not::not")]
    pub auth_enabled: bool,
    /// The backup that is being restored. The cluster serves nothing until the restore finishes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<BackupId>,
    /// Set if the cluster began with a restore at cluster version 7 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_as: Option<RestoredAs>,
    /// The zone in which leaders are preferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_zone: Option<Zone>,
    /// Whether the cluster adds groups as nodes join, and spreads ordered collections over them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_groups: bool,
}

/// The topology's record of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeRecord {
    /// The node's name, address and incarnation.
    pub member: Member,
    /// The node's administrative state.
    pub state: State,
    /// Whether the node is a controller, which holds only the meta group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub controller: bool,
    /// The zone that the node last reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
}

/// The administrative state of a node. It does not say whether the node is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The node may hold replicas.
    Active,
    /// The node gives up its data replicas and its votes, and only follows the meta group.
    Draining,
    /// The node is removed as soon as no group has a replica on it. Until then its votes count.
    Leaving,
    /// The node was removed, and its id is retired.
    Removed,
}

/// The nodes that hold one group's replicas, and which of them vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    /// The topology's version when the desired members or voters last changed.
    pub version: u64,
    /// Whether the group has reported that its committed membership matches this placement.
    pub settled: bool,
    /// The desired voters.
    pub voters: BTreeSet<NodeId>,
    /// The voters when the placement was last settled.
    pub settled_voters: BTreeSet<NodeId>,
    /// The group's replicas, including those that are being added or removed.
    pub replicas: BTreeMap<NodeId, ReplicaRecord>,
    /// The desired number of replicas, or `None` to follow `cluster.replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// The group's lifecycle state.
    #[serde(rename = "life", default, skip_serializing_if = "GroupState::is_active")]
    pub state: GroupState,
    /// Whether the group is reserved for the shards that are pinned to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dedicated: bool,
}

/// The lifecycle states of a group, in order. A group that has ended is not in the topology.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// The group has not had a leader yet. Its voters are its initial members, and cannot change.
    Forming,
    /// The group may be given shards.
    #[default]
    Active,
    /// The group is moving its shards to other groups.
    Leaving,
    /// No group is left to take this group's shards. It stops serving, and its rows are deleted.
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
pub struct ReplicaRecord {
    /// The topology's version when the replica was added; 0 for initial members. It distinguishes
    /// this replica from earlier ones of the same group on the same node.
    #[serde(rename = "stay")]
    pub id: u64,
    /// The replica's lifecycle phase.
    pub phase: Phase,
}

/// The lifecycle phases of a replica, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The replica is planned, and waits for its turn to be copied to the node.
    Waiting,
    /// The replica is a learner that is catching up with the group.
    Copying,
    /// The replica has caught up, and may vote.
    Ready,
    /// The group must remove the replica from its membership.
    Leaving,
    /// The group has committed the removal, and the node must delete the replica.
    Left,
}

impl Phase {
    /// Returns whether the replica should be open on its node, and in the group's membership.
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
            restored_as: None,
            leader_zone: None,
            auto_groups: false,
        }
    }
}

impl Topology {
    /// Sets the nodes and groups of a new cluster. All initial members vote in the meta group and
    /// in each of the `groups` data groups.
    #[must_use]
    pub fn bootstrapped(self, members: BTreeMap<NodeId, Member>, groups: u32) -> Self {
        let placement = Placement::bootstrapped(members.keys().copied().collect(), 0);
        let node = |(id, member)| {
            (id, NodeRecord { member, state: State::Active, controller: false, zone: None })
        };
        Self {
            nodes: members.into_iter().map(node).collect(),
            groups: (0..=groups.min(GROUPS_MAX))
                .map(|gid| (GroupId(gid), placement.clone()))
                .collect(),
            ..self
        }
    }

    /// Returns the cluster's [`Timeline::number`](crate::timeline::Timeline::number).
    pub fn timeline(&self) -> u64 {
        if let Some(RestoredAs::Successor(number)) = self.restored_as { number } else { 0 }
    }

    /// Iterates over the data groups in the order of their ids.
    pub fn data_groups(&self) -> impl DoubleEndedIterator<Item = (GroupId, &Placement)> {
        self.groups.range(GroupId(1)..).map(|(gid, placement)| (*gid, placement))
    }

    /// Returns the state of a data group, or `None` if there is no such data group.
    pub fn group_state(&self, group: GroupId) -> Option<GroupState> {
        self.groups.get(&group).filter(|_| group != GroupId::META).map(|placement| placement.state)
    }

    /// Returns the highest group id that was ever assigned.
    pub fn last_group(&self) -> GroupId {
        self.groups.keys().next_back().copied().max(self.last_ended).unwrap_or_default()
    }

    /// Returns whether the group once existed, and has ended permanently.
    pub fn has_ended(&self, group: GroupId) -> bool {
        Some(group) <= self.last_ended && !self.groups.contains_key(&group)
    }

    /// Iterates over the nodes that are not removed.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = (NodeId, &Member)> {
        let nodes = self.nodes.iter().filter(|(_, node)| node.state != State::Removed);
        nodes.map(|(id, node)| (*id, &node.member))
    }

    /// Iterates over the [active](State::Active) nodes, whether or not they are reachable.
    pub fn active(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, node)| node.state == State::Active).map(|(id, _)| *id)
    }

    /// Iterates over the nodes that may hold a replica of `group`.
    pub fn hosts(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        self.active().filter(move |id| self.may_host(*id, group))
    }

    /// Returns whether `node` may hold a replica of `group`. It must be active, and a controller
    /// may hold only the meta group.
    pub fn may_host(&self, node: NodeId, group: GroupId) -> bool {
        let may = |record: &NodeRecord| {
            record.state == State::Active && (group == GroupId::META || !record.controller)
        };
        self.nodes.get(&node).is_some_and(may)
    }

    /// Returns the newest node of this name, even if it was removed.
    pub fn named(&self, name: &str) -> Option<(NodeId, &NodeRecord)> {
        self.nodes.iter().rfind(|(_, node)| node.member.name == name).map(|(id, node)| (*id, node))
    }

    /// Returns the administrative state of a node, or `None` if the id was never assigned.
    pub fn state(&self, node: NodeId) -> Option<State> {
        self.nodes.get(&node).map(|node| node.state)
    }

    /// Returns the recorded zone of a node, if it has one.
    pub fn zone(&self, node: NodeId) -> Option<&Zone> {
        self.nodes.get(&node)?.zone.as_ref()
    }

    /// Returns whether some active nodes have a zone, and others have none.
    pub fn has_partial_zones(&self) -> bool {
        self.active().any(|id| self.zone(id).is_some())
            && self.active().any(|id| self.zone(id).is_none())
    }

    /// Returns the replica of `group` on `node`, if there is one.
    pub fn replica(&self, group: GroupId, node: NodeId) -> Option<ReplicaRecord> {
        self.groups.get(&group)?.replicas.get(&node).copied()
    }

    /// Iterates over all replicas on a node.
    pub fn replicas_of(&self, node: NodeId) -> impl Iterator<Item = (GroupId, ReplicaRecord)> {
        self.groups
            .iter()
            .filter_map(move |(gid, placement)| Some((*gid, *placement.replicas.get(&node)?)))
    }

    /// Returns whether the node is copying a replica (M7).
    pub fn is_copying(&self, node: NodeId) -> bool {
        self.replicas_of(node).any(|(_, replica)| replica.phase == Phase::Copying)
    }
}

impl Placement {
    /// Creates the placement of a new group with these voters, at this version of the topology.
    pub fn bootstrapped(voters: BTreeSet<NodeId>, version: u64) -> Self {
        let replica = ReplicaRecord { id: version, phase: Phase::Ready };
        let replicas = voters.iter().map(|id| (*id, replica)).collect();
        let settled_voters = voters.clone();
        Self { version, settled: true, voters, settled_voters, replicas, ..Self::default() }
    }

    /// Returns the phase of the replica on `node`, if there is one.
    pub fn phase(&self, node: NodeId) -> Option<Phase> {
        self.replicas.get(&node).map(|replica| replica.phase)
    }

    /// Iterates over the nodes whose replica is in a phase that satisfies `is`.
    pub fn nodes(&self, is: impl Fn(Phase) -> bool) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().filter(move |(_, replica)| is(replica.phase)).map(|(id, _)| *id)
    }
}

/// Encodes a [`Topology`], a [`TopologyChange`] or another value of the meta group as JSON.
pub fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("a topology is plain data").into()
}

/// Decodes what [`encode`] wrote. It fails unless the value encodes to the same bytes again, so no
/// unknown field is skipped (A1).
pub fn decode<T: Serialize + DeserializeOwned>(encoded: &[u8]) -> Result<T, Malformed> {
    let value = serde_json::from_slice(encoded).ok().filter(|value| encode(value) == encoded);
    value.ok_or(Malformed::UnknownForm { field: "topology" })
}
