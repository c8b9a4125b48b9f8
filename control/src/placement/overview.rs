//! Builds the cluster overview from this node's state: nodes, replicas, pending work and warnings.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::cluster::{
    self, Action, NodeState, Overview, PlacementStatus, Role, Step, Transfer, Warning, WarningCode,
};
use api::service::RequestError;
use api::topology::{GroupState, Phase, Placement, State, Topology};
use api::version;
use api::{GroupId, Member, NodeId, ShardSet};
use state::MetaState;

use super::health::Health;
use super::leaders;
use super::policy;
use crate::sharding::{growth, progress};
use node::Node;
use raft::group::view::Cluster;

/// Builds the overview without contacting other nodes or touching the disk.
pub(crate) fn build(node: &Node, cluster: &Cluster) -> Overview {
    let meta = &*cluster.meta().unwrap_or_default();
    let topology = &*newest_topology(cluster, meta);
    let health = Health::observe(node, cluster, topology);
    let future = policy::forecast(topology, &health);
    let transfers = progress::transfers(meta, &health);
    let owners = meta.owners();
    let handovers = leaders::named(cluster, &leaders::wanted(cluster, topology, &health));
    let inputs = Inputs {
        node,
        cluster,
        meta,
        transfers,
        topology,
        steps: steps(topology, &future),
        future,
        health,
    };

    let removed = topology.nodes.iter().filter(|(_, node)| node.state == State::Removed);
    let removed = removed
        .map(|(id, record)| cluster::Removed { name: record.member.name.clone(), node_id: id.0 });
    let groups = topology.groups.iter().map(|(gid, placement)| cluster::Group {
        gid: gid.0,
        leader: cluster.live_leader(*gid).map(|id| cluster.name(id)),
        shards: owners.get(gid).map_or(0, ShardSet::len),
        state: match placement.state {
            GroupState::Forming => cluster::GroupState::Forming,
            GroupState::Active => cluster::GroupState::Active,
            GroupState::Leaving => cluster::GroupState::Leaving,
            GroupState::Closing => cluster::GroupState::Closing,
        },
    });

    Overview {
        version: topology.version,
        level: topology.cluster_version,
        settings: topology.settings,
        nodes: topology.members().map(|(id, member)| inputs.node(id, member)).collect(),
        removed: removed.collect(),
        groups: groups.collect(),
        warnings: inputs.warnings(),
        steps: inputs.steps,
        config: meta.config.0,
        transfers: inputs.transfers,
        handovers,
    }
}

/// Describes the zones and dedicated groups. The result is at least as new as an earlier overview.
pub(crate) fn placement(cluster: &Cluster) -> PlacementStatus {
    let meta = cluster.meta().unwrap_or_default();
    let topology = newest_topology(cluster, &meta);
    let mut status = PlacementStatus::default();
    status.settings.leader_zone = topology.leader_zone.as_ref().map(ToString::to_string);
    status.settings.auto_groups = topology.auto_groups;
    status.missing_groups = growth::missing(&topology);

    // A wiped node has two ids for a while, and the later one counts.
    for (id, member) in topology.members() {
        match topology.zone(id) {
            Some(zone) => status.node_zones.insert(member.name.clone(), zone.to_string()),
            None => status.node_zones.remove(&member.name),
        };
    }

    for (gid, _) in topology.data_groups().filter(|(_, group)| group.dedicated) {
        status.dedicated_groups.insert(gid.0);
        // The pins may be older than `topology`, so the group's state must come from `meta` too.
        let is_active = meta.topology.group_state(gid) == Some(GroupState::Active);
        if is_active && meta.ordered_in(meta.sharding.pinned_to(gid)).next().is_none() {
            status.unused_groups.insert(gid.0);
        }
    }
    status
}

/// Returns the topology of the view or that of the meta state, since either may be ahead.
fn newest_topology(cluster: &Cluster, meta: &MetaState) -> Arc<Topology> {
    let known = cluster.topology();
    let is_newer = meta.bootstrap.is_some() && meta.topology.version > known.version;
    if is_newer { Arc::clone(&meta.topology) } else { known }
}

/// Lists the replica changes that lead from the topology `now` to the topology `future`.
pub(super) fn steps(now: &Topology, future: &Topology) -> Vec<Step> {
    let mut steps = Vec::new();
    for ((gid, from), to) in now.groups.iter().zip(future.groups.values()) {
        for (id, member) in now.members() {
            let before = from.replicas.get(&id);
            let after = to.replicas.get(&id);
            let voted = from.settled_voters.contains(&id);
            let votes = to.voters.contains(&id);
            let is_ready = to.phase(id) == Some(Phase::Ready);
            let drops = before != after && after.is_none_or(|replica| replica.phase == Phase::Left);
            // The replicas of a draining or leaving node remain pending work, even while no other
            // node can take them.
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

/// The state that an overview is computed from.
struct Inputs<'a> {
    node: &'a Node,
    cluster: &'a Cluster,
    meta: &'a MetaState,
    topology: &'a Topology,
    health: Health,
    /// The topology that the policy converges to.
    future: Topology,
    steps: Vec<Step>,
    transfers: Vec<Transfer>,
}

impl Inputs<'_> {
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
            address: self.health.addresses.get(&id).unwrap_or(&member.peer).clone(),
            machine: self.health.machines.get(&id).cloned(),
            state: self.state(id),
            reachable: self.health.is_reachable(id),
            replicas: self.topology.groups.iter().filter_map(replica).collect(),
        }
    }

    fn state(&self, id: NodeId) -> NodeState {
        let will =
            |action| self.steps.iter().any(|step| step.node_id == id.0 && step.action == action);
        let takes = self.topology.replicas_of(id).any(|(_, replica)| replica.phase < Phase::Ready);
        let is_needed = policy::is_needed(self.topology, id);
        // Just after its start, this process has not timed the node's silence yet. It can still see
        // that the node's replicas were replaced.
        let has_lost =
            self.topology.replicas_of(id).any(|(_, replica)| replica.phase == Phase::Left);
        let is_dead = self.health.dead.contains(&id) || has_lost && !self.health.works(id);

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
            (WarningCode::NoGroups, self.no_groups()),
            (WarningCode::MovesFail, self.moves_fail()),
        ];
        all.into_iter().filter_map(|(code, text)| Some(Warning { code, message: text? })).collect()
    }

    /// Joins the names of the nodes that satisfy `holds`. Returns `None` if there are none.
    fn names(&self, holds: impl Fn(NodeId) -> bool) -> Option<String> {
        let ids: BTreeSet<_> =
            self.topology.members().map(|(id, _)| id).filter(|id| holds(*id)).collect();
        (!ids.is_empty()).then(|| self.cluster.names(&ids))
    }

    fn no_majority(&self) -> Option<String> {
        let groups = self.topology.groups.iter();
        let lost: Vec<_> =
            groups.filter(|(_, group)| !self.health.has_majority(&group.settled_voters)).collect();
        let votes = |id| lost.iter().any(|(_, group)| group.settled_voters.contains(&id));
        let silent = self.names(|id| votes(id) && !self.health.is_reachable(id))?;
        let groups: Vec<_> = lost.iter().map(|(gid, _)| gid.to_string()).collect();
        Some(format!(
            "no majority of voters is reachable in group {}, so it cannot recover by itself; \
             bring back {silent} with their data",
            groups.join(", ")
        ))
    }

    fn upgrade_pending(&self) -> Option<String> {
        // Whoever goes back too late may have the older rdbctl, which shows only this warning.
        if let Some(too_old) = self.node.too_old_warning() {
            return Some(too_old);
        }

        let has_new_features = version::latest() > version::MINIMUM;
        let outdated = self.cluster.outdated(version::latest()).join(", ");
        (has_new_features && !outdated.is_empty()).then(|| {
            format!(
                "the features of this release are waiting for {outdated}, which may run an older \
                 release; upgrade them, or remove those that are dead"
            )
        })
    }

    fn no_spare(&self) -> Option<String> {
        let goes =
            |id| self.health.dead.contains(&id) || self.topology.state(id) != Some(State::Active);
        let stuck = self.names(|id| goes(id) && policy::is_needed(&self.future, id))?;
        Some(format!(
            "{stuck} cannot be replaced: no spare node is reachable and has enough free space; \
             add a node, or remove dead ones"
        ))
    }

    fn single_voter(&self) -> Option<String> {
        let is_alone = |id| self.future.groups.values().any(|group| group.voters.iter().eq([&id]));
        let alone = self.names(is_alone).filter(|_| self.topology.active().count() > 1)?;
        Some(format!(
            "{alone} is the only voter of a group, which cannot recover if that node is lost; \
             surviving a loss takes three nodes and three replicas"
        ))
    }

    fn no_groups(&self) -> Option<String> {
        self.topology.data_groups().next().is_none().then(|| RequestError::NoGroups.to_string())
    }

    fn moves_fail(&self) -> Option<String> {
        self.transfers.iter().find_map(|&Transfer { from, to, .. }| {
            let why = progress::persistent_abort(self.meta, GroupId(from), GroupId(to))?;
            Some(format!("moves from group {from} to {to} keep being aborted, because {why}"))
        })
    }

    fn lone_seeds(&self) -> Option<String> {
        let view = self.cluster.view();
        let lone = self.names(|id| {
            if id == self.cluster.me {
                self.cluster.has_lone_seeds()
            } else {
                view.hello_response(id).is_some_and(|hello| hello.lone_seeds)
            }
        })?;
        Some(format!(
            "peer.seeds of {lone} names no other node of the cluster, so the node would bootstrap \
             a second cluster if it were wiped and cut off; add other nodes to peer.seeds"
        ))
    }
}
