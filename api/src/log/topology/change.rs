//! Changes of the topology, and the pure functions that validate and apply them.
//!
//! These rules are part of the log's format, because all replicas of the meta group must agree on
//! them. Choosing which changes to make is policy, and is left to the proposer.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    GroupState, NodeRecord, Phase, Placement, ReplicaRecord, State, Topology, VOTERS_MIN, Zone,
};
use crate::cluster::{Setting, Settings};
use crate::limits::CONTROLLERS_MAX;
use crate::replay::Feature;
use crate::{GroupId, Member, NodeId, Verdict};

/// One change of the topology. Each one raises the cluster version to at least 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopologyChange {
    /// Changes cluster settings.
    Set(Vec<Setting>),
    /// Changes cluster settings of both kinds atomically. Requires cluster version 5.
    Configure {
        /// The settings that [`Set`](Self::Set) can also change.
        settings: Vec<Setting>,
        /// The other settings.
        placement: Vec<PlacementSetting>,
    },
    /// Assigns the next id to a node, unless its incarnation already has one.
    Register {
        /// The node to register.
        member: Member,
        /// The newest node of the same name, if any. That node leaves, and the new one takes over
        /// its replicas.
        replaces: Option<NodeId>,
    },
    /// Drains a node, cancels its drain, or starts removing it.
    Mark {
        /// The node.
        node: NodeId,
        /// The node's new state.
        state: State,
    },
    /// Drains a node even if that leaves groups with fewer than [`VOTERS_MIN`] voters. Requires
    /// cluster version 3.
    Shrink(NodeId),
    /// Makes a node a controller, or an ordinary node again. Requires cluster version 3.
    Control {
        /// The node.
        node: NodeId,
        /// The new value of [`NodeRecord::controller`].
        controller: bool,
    },
    /// Records the zone that a node reports. Requires cluster version 5.
    Zone {
        /// The node.
        node: NodeId,
        /// The new value of [`NodeRecord::zone`].
        zone: Option<Zone>,
    },
    /// Changes the desired replicas and voters of a group.
    Place(Move),
    /// Reports that a group's committed membership matches its placement.
    Settled {
        /// The group.
        group: GroupId,
        /// The [version of the placement](Placement::version) that the membership matches.
        version: u64,
    },
    /// Reports that a replica starts copying, returns to waiting, has caught up, or was deleted.
    Advance {
        /// The replica's group.
        group: GroupId,
        /// The replica's node.
        node: NodeId,
        /// The replica's [id](ReplicaRecord::id).
        #[serde(rename = "stay")]
        id: u64,
        /// The replica's new phase, or `None` if it was deleted.
        to: Option<Phase>,
    },
    /// Raises the [cluster version](crate::version).
    #[serde(untagged, with = "raise")]
    RaiseTo(u32),
}

/// A cluster setting that requires cluster version 5, with its new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlacementSetting {
    /// Sets [`Topology::leader_zone`].
    LeaderZone(Option<Zone>),
    /// Sets [`Topology::auto_groups`].
    AutoGroups(bool),
}

/// Encodes [`TopologyChange::RaiseTo`]. Versions up to 3 have fixed names in stored logs.
mod raise {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::version::latest;

    #[derive(Serialize, Deserialize)]
    enum Encoded {
        #[serde(rename = "raise")]
        V1,
        #[serde(rename = "raise_to_reshard")]
        V2,
        #[serde(rename = "raise_to_rights")]
        V3,
        #[serde(rename = "raise_to")]
        Later(u32),
    }

    pub(super) fn serialize<S: Serializer>(version: &u32, to: S) -> Result<S::Ok, S::Error> {
        match *version {
            1 => Encoded::V1,
            2 => Encoded::V2,
            3 => Encoded::V3,
            later => Encoded::Later(later),
        }
        .serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        match Encoded::deserialize(from)? {
            Encoded::V1 => Ok(1),
            Encoded::V2 => Ok(2),
            Encoded::V3 => Ok(3),
            Encoded::Later(version) if version > 3 && version <= latest() => Ok(version),
            Encoded::Later(_) => Err(D::Error::custom("unknown cluster version")),
        }
    }
}

/// One change of a group's placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// The version of the placement that this change was computed from.
    pub version: u64,
    /// The desired voters.
    pub voters: BTreeSet<NodeId>,
    /// The nodes that get a replica.
    pub add: BTreeSet<NodeId>,
    /// The nodes that lose their replica.
    pub drop: BTreeSet<NodeId>,
}

type Checked = Result<(), Verdict>;

/// Fails with `Mismatch` unless an assumption that the change was computed from still holds.
fn require(holds: bool) -> Checked {
    holds.then_some(()).ok_or(Verdict::Mismatch)
}

impl Topology {
    /// Applies the change, and returns `Done`. Any other verdict leaves the topology unchanged:
    ///
    /// * `Already`: the change has no effect.
    /// * `Mismatch` or `NotFound`: the change is out of date, or needs a higher cluster version.
    /// * `Conflict`: it would leave too few voters.
    /// * `TooLarge`: it would exceed the limit on nodes or controllers.
    pub fn apply(&mut self, change: &TopologyChange) -> Verdict {
        // Edit a copy, so that a change that fails halfway has no effect.
        let mut next = Self {
            cluster_version: self.cluster_version.max(Feature::NodeChanges.since()),
            version: self.version + 1,
            ..self.clone()
        };
        let checked = match change {
            TopologyChange::RaiseTo(version) => {
                next.cluster_version = next.cluster_version.max(*version);
                Ok(())
            }
            TopologyChange::Set(settings) => {
                settings.iter().try_for_each(|setting| next.set(*setting))
            }
            TopologyChange::Configure { settings, placement } => {
                next.configure(settings, placement)
            }
            TopologyChange::Register { member, replaces } => next.register(member, *replaces),
            TopologyChange::Mark { node, state } => next.mark(*node, *state, self.nodes_min()),
            TopologyChange::Shrink(node) => next.mark(*node, State::Draining, 1),
            TopologyChange::Control { node, controller } => next.control(*node, *controller),
            TopologyChange::Zone { node, zone } => next.set_zone(*node, zone.clone()),
            TopologyChange::Place(step) => next.place(step),
            TopologyChange::Settled { group, version } => next.settle(*group, *version),
            TopologyChange::Advance { group, node, id, to } => {
                next.advance(*group, *node, *id, *to)
            }
        };
        if let Err(verdict) = checked {
            return verdict;
        }

        next.remove_departed_nodes();
        // A cluster of release 0.1.0 must not drop replicas when only its first zone is known.
        if next.nodes != self.nodes && !matches!(change, TopologyChange::Zone { .. }) {
            next.settings.replicas = next.settings.replicas.or(Settings::default().replicas);
        }

        // The version rises only if something else has changed.
        next.version = self.version;
        if next == *self {
            return Verdict::Already;
        }
        *self = Self { version: self.version + 1, ..next };
        Verdict::Done
    }

    /// Removes a data group. Leaving nodes no longer wait for it to drop their replicas.
    pub fn end_group(&mut self, group: GroupId) {
        self.groups.remove(&group);
        self.last_ended = self.last_ended.max(Some(group));
        self.remove_departed_nodes();
    }

    fn set(&mut self, setting: Setting) -> Checked {
        match setting {
            Setting::Replicas(replicas) => self.settings.replicas = Some(replicas),
            Setting::ReplaceAfterMs(after) => self.settings.replace_after_ms = after,
        }
        require(self.settings.replicas != Some(0))
    }

    fn configure(&mut self, settings: &[Setting], placement: &[PlacementSetting]) -> Checked {
        require(self.has(Feature::Zones))?;
        for setting in placement {
            match setting {
                PlacementSetting::LeaderZone(zone) => self.leader_zone.clone_from(zone),
                PlacementSetting::AutoGroups(is_on) => self.auto_groups = *is_on,
            }
        }
        settings.iter().try_for_each(|setting| self.set(*setting))
    }

    fn set_zone(&mut self, id: NodeId, zone: Option<Zone>) -> Checked {
        require(self.has(Feature::Zones))?;
        self.nodes.get_mut(&id).ok_or(Verdict::NotFound)?.zone = zone;
        Ok(())
    }

    fn register(&mut self, member: &Member, replaces: Option<NodeId>) -> Checked {
        if self.nodes.values().any(|node| node.member.is_same(member)) {
            return Ok(());
        }
        require(self.named(&member.name).map(|(id, _)| id) == replaces)?;

        let id = NodeId(self.nodes.last_key_value().ok_or(Verdict::NotFound)?.0.0 + 1);
        let old = replaces.and_then(|old| self.nodes.get_mut(&old));
        let old = old.filter(|old| old.state < State::Leaving);
        let controller = old.as_ref().is_some_and(|old| old.controller);
        let inherited = old.map(|old| std::mem::replace(&mut old.state, State::Leaving));
        let state = inherited.unwrap_or(State::Active);
        self.nodes.insert(id, NodeRecord { member: member.clone(), state, controller, zone: None });
        self.check_capacity()?;

        let version = self.version;
        let replaces = replaces.filter(|_| inherited == Some(State::Active));
        for (gid, placement) in &mut self.groups {
            let held = replaces.and_then(|old| placement.phase(old));
            let phase = match *gid {
                GroupId::META => Phase::Copying,
                _ if held.is_some_and(|phase| phase <= Phase::Ready) => Phase::Waiting,
                _ => continue,
            };
            placement.replicas.insert(id, ReplicaRecord { id: version, phase });
            placement.unsettle(version);
        }
        Ok(())
    }

    /// Returns how many nodes must remain available to each group.
    fn nodes_min(&self) -> usize {
        let has_enough = self.groups.values().any(|group| group.voters.len() >= VOTERS_MIN);
        if has_enough { VOTERS_MIN } else { 1 }
    }

    /// Returns whether losing the node would leave one of `groups` with fewer than `least` hosts.
    fn needs(&self, id: NodeId, mut groups: impl Iterator<Item = GroupId>, least: usize) -> bool {
        groups.any(|gid| self.may_host(id, gid) && self.hosts(gid).count() <= least)
    }

    fn mark(&mut self, id: NodeId, state: State, least: usize) -> Checked {
        let is_needed = self.needs(id, self.groups.keys().copied(), least);
        let node = self.nodes.get_mut(&id).ok_or(Verdict::NotFound)?;
        if node.state >= State::Leaving {
            return require(state == State::Leaving);
        }
        if state != State::Active && is_needed {
            return Err(Verdict::Conflict);
        }
        node.state = state;
        require(state != State::Removed)
    }

    fn control(&mut self, id: NodeId, controller: bool) -> Checked {
        if controller && self.needs(id, self.data_groups().map(|(gid, _)| gid), self.nodes_min()) {
            return Err(Verdict::Conflict);
        }
        self.nodes.get_mut(&id).ok_or(Verdict::NotFound)?.controller = controller;
        self.check_capacity()
    }

    fn check_capacity(&self) -> Checked {
        let remaining = || self.nodes.values().filter(|node| node.state < State::Leaving);
        let controllers = remaining().filter(|node| node.controller).count();
        let fits =
            controllers <= CONTROLLERS_MAX && remaining().count() - controllers <= self.nodes_max();
        fits.then_some(()).ok_or(Verdict::TooLarge)
    }

    fn place(&mut self, Move { group, version, voters, add, drop }: &Move) -> Checked {
        require(add.iter().all(|id| self.state(*id) == Some(State::Active)))?;
        let leaves = |id: &NodeId| self.state(*id) == Some(State::Leaving);
        require(*group != GroupId::META || drop.iter().all(leaves))?;
        let placement = self.groups.get_mut(group).ok_or(Verdict::NotFound)?;
        require(placement.version == *version && placement.state != GroupState::Forming)?;
        for id in drop {
            require(placement.settled && !placement.voters.contains(id))?;
            let replica = placement.replicas.get_mut(id).ok_or(Verdict::NotFound)?;
            replica.phase = replica.phase.max(Phase::Leaving);
        }
        for id in add {
            let replica = ReplicaRecord { id: self.version, phase: Phase::Waiting };
            require(placement.replicas.insert(*id, replica).is_none())?;
        }
        let is_ready = |id: &NodeId| placement.phase(*id) == Some(Phase::Ready);
        require(!voters.is_empty() && voters.iter().all(is_ready))?;
        placement.voters.clone_from(voters);
        placement.unsettle(self.version);
        Ok(())
    }

    fn settle(&mut self, group: GroupId, version: u64) -> Checked {
        let placement = self.groups.get_mut(&group).ok_or(Verdict::NotFound)?;
        require(placement.version == version)?;
        placement.settled = true;
        placement.settled_voters.clone_from(&placement.voters);
        for replica in
            placement.replicas.values_mut().filter(|replica| replica.phase == Phase::Leaving)
        {
            replica.phase = Phase::Left;
        }
        Ok(())
    }

    fn advance(&mut self, group: GroupId, node: NodeId, id: u64, to: Option<Phase>) -> Checked {
        let is_busy = self.is_copying(node);
        let placement = self.groups.get_mut(&group).ok_or(Verdict::NotFound)?;
        let replica = placement.replicas.remove(&node).filter(|replica| replica.id == id);
        match (replica.ok_or(Verdict::NotFound)?.phase, to) {
            (Phase::Waiting, Some(Phase::Copying)) if !is_busy => placement.unsettle(self.version),
            (Phase::Copying, Some(Phase::Waiting)) => placement.unsettle(self.version),
            (Phase::Copying, Some(Phase::Ready)) | (Phase::Left, None) => {}
            _ => return Err(Verdict::Mismatch),
        }
        placement.replicas.extend(to.map(|phase| (node, ReplicaRecord { id, phase })));
        Ok(())
    }

    /// Removes the leaving nodes that no group has a replica on (M5). A leaving node does not
    /// delete its replicas, so those that have left are forgotten without its report.
    fn remove_departed_nodes(&mut self) {
        for (id, node) in self.nodes.iter_mut().filter(|(_, node)| node.state == State::Leaving) {
            for placement in self.groups.values_mut() {
                placement.replicas.retain(|of, replica| of != id || replica.phase != Phase::Left);
            }
            if self.groups.values().all(|placement| !placement.replicas.contains_key(id)) {
                node.state = State::Removed;
            }
        }
    }
}

impl Placement {
    fn unsettle(&mut self, version: u64) {
        self.version = version;
        self.settled = false;
    }
}
