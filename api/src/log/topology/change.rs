//! Change: what can happen to the topology, and under which conditions. Pure.
//!
//! These rules are part of the log's format: replicas of the meta group must agree on them.
//! Which changes are worth making is policy, and the proposer's to decide.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{GroupState, Node, Phase, Placement, Replica, State, Topology, VOTERS_MIN};
use crate::cluster::{Setting, Settings};
use crate::limits::{CONTROLLERS_MAX, NODES_MAX};
use crate::{GroupId, Member, NodeId, Verdict, version};

/// One change of the topology. Each one raises the cluster version to at least 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Changes settings.
    Set(Vec<Setting>),
    /// Gives a node the next id, unless its incarnation has one.
    Register {
        /// The node.
        member: Member,
        /// The newest node of its name, whose id ends and whose replicas it takes.
        replaces: Option<NodeId>,
    },
    /// Drains a node, takes that back, or has it leave.
    Mark {
        /// The node.
        node: NodeId,
        /// Its new state.
        state: State,
    },
    /// Drains a node even if groups are left with fewer than [`VOTERS_MIN`] voters. Level 3.
    Shrink(NodeId),
    /// Makes a node a controller, or takes that back. Level 3.
    Control {
        /// The node.
        node: NodeId,
        /// See [`Node::controller`].
        controller: bool,
    },
    /// Changes where a group shall be.
    Place(Move),
    /// A group's committed membership is what its placement of this version wants.
    Settled {
        /// The group.
        group: GroupId,
        /// Of the placement.
        version: u64,
    },
    /// A replica gets its turn, gives it back, has caught up, or is deleted.
    Advance {
        /// Its group.
        group: GroupId,
        /// Its node.
        node: NodeId,
        /// The replica's [id](Replica::id).
        #[serde(rename = "stay")]
        id: u64,
        /// Its new phase; `None`: deleted.
        to: Option<Phase>,
    },
    /// Raises the [cluster version](crate::version).
    #[serde(untagged, with = "raise")]
    RaiseTo(u32),
}

/// Encodes [`Change::RaiseTo`]. Versions up to 3 have names, which older releases must find.
mod raise {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::version::LATEST;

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
            Encoded::Later(version) if version > 3 && version <= LATEST => Ok(version),
            Encoded::Later(_) => Err(D::Error::custom("unknown cluster version")),
        }
    }
}

/// One step from a placement to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// The version of the placement that it was computed from.
    pub version: u64,
    /// Who shall vote.
    pub voters: BTreeSet<NodeId>,
    /// Who gets a replica.
    pub add: BTreeSet<NodeId>,
    /// Who loses one.
    pub drop: BTreeSet<NodeId>,
}

type Checked = Result<(), Verdict>;

/// What the change was computed from must still hold.
fn require(holds: bool) -> Checked {
    holds.then_some(()).ok_or(Verdict::Mismatch)
}

impl Topology {
    /// Makes the change (`Done`), or nothing: it is made already (`Already`), it is out of date
    /// (`Mismatch`, `NotFound`), it would leave too few voters (`Conflict`) or too many nodes
    /// (`TooLarge`).
    pub fn apply(&mut self, change: &Change) -> Verdict {
        let mut next = Self {
            cluster_version: self.cluster_version.max(version::NODE_CHANGES),
            version: self.version + 1,
            ..self.clone()
        };
        let checked = match change {
            Change::RaiseTo(version) => {
                next.cluster_version = next.cluster_version.max(*version);
                Ok(())
            }
            Change::Set(settings) => settings.iter().try_for_each(|setting| next.set(*setting)),
            Change::Register { member, replaces } => next.register(member, *replaces),
            Change::Mark { node, state } => next.mark(*node, *state, self.nodes_min()),
            Change::Shrink(node) => next.mark(*node, State::Draining, 1),
            Change::Control { node, controller } => next.control(*node, *controller),
            Change::Place(step) => next.place(step),
            Change::Settled { group, version } => next.settle(*group, *version),
            Change::Advance { group, node, id, to } => next.advance(*group, *node, *id, *to),
        };
        if let Err(verdict) = checked {
            return verdict;
        }
        next.end_ids();
        if next.nodes != self.nodes {
            next.settings.replicas = next.settings.replicas.or(Settings::default().replicas);
        }
        next.version = self.version;
        if next == *self {
            return Verdict::Already;
        }
        *self = Self { version: self.version + 1, ..next };
        Verdict::Done
    }

    /// Forgets a data group. Nodes that leave need not wait for it any more.
    pub fn end_group(&mut self, group: GroupId) {
        self.groups.remove(&group);
        self.last_ended = self.last_ended.max(Some(group));
        self.end_ids();
    }

    fn set(&mut self, setting: Setting) -> Checked {
        match setting {
            Setting::Replicas(replicas) => self.settings.replicas = Some(replicas),
            Setting::ReplaceAfterMs(after) => self.settings.replace_after_ms = after,
        }
        require(self.settings.replicas != Some(0))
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
        self.nodes.insert(id, Node { member: member.clone(), state, controller });
        self.has_room()?;
        let (version, replaces) =
            (self.version, replaces.filter(|_| inherited == Some(State::Active)));
        for (gid, placement) in &mut self.groups {
            let held = replaces.and_then(|old| placement.phase(old));
            let phase = match *gid {
                GroupId::META => Phase::Copying,
                _ if held.is_some_and(|phase| phase <= Phase::Ready) => Phase::Waiting,
                _ => continue,
            };
            placement.replicas.insert(id, Replica { id: version, phase });
            placement.unsettle(version);
        }
        Ok(())
    }

    /// How many nodes must stay.
    fn nodes_min(&self) -> usize {
        let has_enough = self.groups.values().any(|group| group.voters.len() >= VOTERS_MIN);
        if has_enough { VOTERS_MIN } else { 1 }
    }

    /// Whether one of the groups would be left with fewer than `least` nodes that may hold it.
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
        if controller && self.needs(id, self.data_groups().map(|it| it.0), self.nodes_min()) {
            return Err(Verdict::Conflict);
        }
        self.nodes.get_mut(&id).ok_or(Verdict::NotFound)?.controller = controller;
        self.has_room()
    }

    fn has_room(&self) -> Checked {
        let staying = || self.nodes.values().filter(|node| node.state < State::Leaving);
        let controllers = staying().filter(|node| node.controller).count();
        let fits = controllers <= CONTROLLERS_MAX && staying().count() - controllers <= NODES_MAX;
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
            let replica = Replica { id: self.version, phase: Phase::Waiting };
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
        for replica in placement.replicas.values_mut().filter(|it| it.phase == Phase::Leaving) {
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
        placement.replicas.extend(to.map(|phase| (node, Replica { id, phase })));
        Ok(())
    }

    /// A node that leaves deletes nothing, so nobody waits for that (M5).
    fn end_ids(&mut self) {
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
        (self.version, self.settled) = (version, false);
    }
}
