//! Overview: nodes, replicas, what is left to do and what is amiss, as this node knows them.

use std::collections::BTreeSet;

use api::cluster::{self, Action, NodeState, Overview, Role, Step, Warning, WarningCode};
use api::topology::{Phase, Placement, State, Topology};
use api::{GroupId, Member, NodeId};

use super::policy::{self, Health};
use crate::membership::view::Cluster;
use crate::node::Node;

/// Asks nobody, and does not touch the disk.
pub(crate) fn of(node: &Node, cluster: &Cluster) -> Overview {
    let topology = &*cluster.topology();
    let health = node.health(cluster, topology);
    let future = policy::forecast(topology, &health);
    let look = Look { node, cluster, topology, steps: steps(topology, &future), future, health };
    let removed = topology.nodes.iter().filter(|(_, node)| node.state == State::Removed);
    let removed =
        removed.map(|(id, it)| cluster::Removed { name: it.member.name.clone(), node_id: id.0 });
    let groups = topology.groups.keys().map(|&gid| cluster::Group {
        gid: gid.0,
        leader: cluster.access(gid).ok().and_then(|it| it.leader()).map(|id| cluster.name(id)),
        shards: cluster.meta().map_or(0, |meta| meta.shards_of(gid).len()),
    });
    Overview {
        version: topology.version,
        level: topology.level,
        settings: topology.settings,
        nodes: topology.members().map(|(id, member)| look.node(id, member)).collect(),
        removed: removed.collect(),
        groups: groups.collect(),
        warnings: look.warnings(),
        steps: look.steps,
    }
}

/// What happens to replicas on the way from one topology to the other.
pub(super) fn steps(now: &Topology, future: &Topology) -> Vec<Step> {
    let mut steps = Vec::new();
    for ((gid, from), to) in now.groups.iter().zip(future.groups.values()) {
        for (id, member) in now.members() {
            let (before, after) = (from.replicas.get(&id), to.replicas.get(&id));
            let (voted, votes) = (from.settled_voters.contains(&id), to.voters.contains(&id));
            let is_ready = to.phase(id) == Some(Phase::Ready);
            let drops = before != after && after.is_none_or(|it| it.phase == Phase::Left);
            // What a node that goes still has is left to do, also while nobody can take it.
            let is_stuck = now.state(id) != Some(State::Active) && is_ready;
            let is_meta = *gid == GroupId::META;
            let actions = [
                (Action::Copy, before != after && is_ready),
                (Action::Promote, !voted && votes),
                (Action::Demote, voted && is_ready && (!votes || is_stuck && is_meta)),
                (Action::Drop, drops || is_stuck && !is_meta),
            ];
            for (action, _) in actions.into_iter().filter(|(_, happens)| *happens) {
                steps.push(Step { gid: gid.0, node: member.name.clone(), node_id: id.0, action });
            }
        }
    }
    steps
}

struct Look<'a> {
    node: &'a Node,
    cluster: &'a Cluster,
    topology: &'a Topology,
    health: Health,
    /// Where the topology comes to rest.
    future: Topology,
    steps: Vec<Step>,
}

impl Look<'_> {
    fn node(&self, id: NodeId, member: &Member) -> cluster::Node {
        let replica = |(gid, placement): (&GroupId, &Placement)| {
            let role = match placement.phase(id)? {
                _ if placement.settled_voters.contains(&id) => Role::Voter,
                Phase::Waiting => Role::Waiting,
                Phase::Copying => Role::Copying,
                Phase::Ready | Phase::Leaving => Role::Learner,
                Phase::Left => return None,
            };
            Some(cluster::Replica { gid: gid.0, role })
        };
        cluster::Node {
            name: member.name.clone(),
            node_id: id.0,
            address: member.peer.clone(),
            machine: match self.cluster.peer(id) {
                Some(peer) => peer
                    .contact
                    .last_answer()
                    .map(|it| it.machine.clone())
                    .filter(|it| !it.is_empty()),
                None => (id == self.cluster.me).then(|| self.node.machine.clone()),
            },
            state: self.state(id),
            reachable: self.health.answers(id),
            replicas: self.topology.groups.iter().filter_map(replica).collect(),
        }
    }

    fn state(&self, id: NodeId) -> NodeState {
        let will = |action| self.steps.iter().any(|it| it.node_id == id.0 && it.action == action);
        let takes = self.topology.replicas_of(id).any(|(_, it)| it.phase < Phase::Ready);
        let is_needed = policy::is_needed(self.topology, id);
        // A process that has just started has not counted its silence, but sees it replaced.
        let has_lost = self.topology.replicas_of(id).any(|(_, it)| it.phase == Phase::Left);
        let is_dead = self.health.dead.contains(&id) || has_lost && !self.health.answers(id);
        match self.topology.state(id) {
            Some(State::Active) if is_dead => NodeState::Dead,
            Some(State::Active) if takes || will(Action::Copy) || will(Action::Promote) => {
                NodeState::Joining
            }
            Some(State::Active) if is_needed => NodeState::Active,
            Some(State::Active) => NodeState::Spare,
            Some(State::Draining) if is_needed || will(Action::Drop) => NodeState::Draining,
            Some(State::Draining) => NodeState::Drained,
            _ => NodeState::Leaving,
        }
    }

    fn warnings(&self) -> Vec<Warning> {
        let all = [
            (WarningCode::NoMajority, self.no_majority()),
            (WarningCode::UpgradePending, self.upgrade_pending()),
            (WarningCode::NoSpare, self.no_spare()),
            (WarningCode::SingleVoter, self.single_voter()),
            (WarningCode::LoneSeeds, self.lone_seeds()),
        ];
        all.into_iter().filter_map(|(code, text)| Some(Warning { code, message: text? })).collect()
    }

    /// The names of the nodes of which this holds, if there are any.
    fn names(&self, holds: impl Fn(NodeId) -> bool) -> Option<String> {
        let ids: BTreeSet<_> =
            self.topology.members().map(|it| it.0).filter(|id| holds(*id)).collect();
        (!ids.is_empty()).then(|| self.cluster.names(&ids))
    }

    fn no_majority(&self) -> Option<String> {
        let groups = self.topology.groups.iter();
        let lost: Vec<_> =
            groups.filter(|(_, it)| !self.health.has_majority(&it.settled_voters)).collect();
        let votes = |id| lost.iter().any(|(_, it)| it.settled_voters.contains(&id));
        let silent = self.names(|id| votes(id) && !self.health.answers(id))?;
        let groups: Vec<_> = lost.iter().map(|(gid, _)| gid.to_string()).collect();
        Some(format!(
            "no majority of voters answers in group {}, so nothing heals there: bring back \
             {silent} with their data",
            groups.join(", ")
        ))
    }

    fn upgrade_pending(&self) -> Option<String> {
        let old = Some(self.cluster.outdated().join(", ")).filter(|old| !old.is_empty())?;
        let waits = match self.names(|id| !self.health.answers(id)) {
            Some(silent) => format!("the replacement of {silent} waits"),
            None => "every change of nodes waits".to_owned(),
        };
        Some(format!(
            "{waits} for {old}, which may run an older release: upgrade them; the last one can be \
             removed if it is dead"
        ))
    }

    fn no_spare(&self) -> Option<String> {
        let goes =
            |id| self.health.dead.contains(&id) || self.topology.state(id) != Some(State::Active);
        let stuck = self.names(|id| goes(id) && policy::is_needed(&self.future, id))?;
        Some(format!(
            "{stuck} cannot be replaced: no spare node answers and has room; add a node, or \
             remove dead ones"
        ))
    }

    fn single_voter(&self) -> Option<String> {
        let is_alone = |id| self.future.groups.values().any(|it| it.voters.iter().eq([&id]));
        let alone = self.names(is_alone).filter(|_| self.topology.active().count() > 1)?;
        Some(format!(
            "{alone} is the only voter of a group: if it is lost, nothing heals; it takes three \
             nodes and three replicas to survive a loss"
        ))
    }

    fn lone_seeds(&self) -> Option<String> {
        let view = self.cluster.view();
        let lone = self.names(|id| match id == self.cluster.me {
            true => self.cluster.has_lone_seeds(),
            false => view.answer(id).is_some_and(|hello| hello.lone_seeds),
        })?;
        Some(format!(
            "peer.seeds of {lone} names no other node of the cluster: wiped and cut off, such a \
             node founds a second cluster; add other nodes to it"
        ))
    }
}
