//! This node's observations of which nodes work and have free space, and where they run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use std::time::Duration;

use api::topology::{State, Topology, TopologyChange, Zone};
use api::{GroupId, NodeId, majority};
use node::Node;
use raft::group::view::Cluster;
use space::Work;

/// How long a copy waits for a node that does not work, before another may take the replica.
const AWAY_AFTER: Duration = Duration::from_secs(15);

/// How long a failing node that is being replaced makes the next one wait. Its replicas may have
/// nowhere to go.
const REPLACEMENT_WAIT_MAX: Duration = Duration::from_secs(600);

/// The health of all nodes, as one node has observed it. It is not replicated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// The reachable nodes, each with its free disk space above the reserve.
    pub(super) usable_bytes: BTreeMap<NodeId, u64>,
    /// The reachable nodes that are at fault, and so not ready.
    pub(super) failing: BTreeSet<NodeId>,
    /// The nodes that have been unreachable or failing for longer than a restart takes.
    pub(super) away: BTreeSet<NodeId>,
    /// The nodes that have been unreachable or failing for `cluster.replace_after`.
    pub(super) dead: BTreeSet<NodeId>,
    /// The size of each group's state.
    pub(crate) bytes: BTreeMap<GroupId, u64>,
    /// The last known boot id of each node's machine.
    pub(super) machines: BTreeMap<NodeId, String>,
    /// The current peer address of each node, which may have moved since it joined.
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The reachable nodes, each with the zone that it reports.
    pub(super) zones: BTreeMap<NodeId, Option<Zone>>,
    /// The reachable peers, each with a number that changes when it restarts.
    pub(super) processes: BTreeMap<NodeId, u64>,
    /// The reachable nodes that are not slow, stalled or nearly full.
    pub(super) fit_to_lead: BTreeSet<NodeId>,
    /// The nodes that have recently been too slow to lead, or to keep their replicas.
    pub(super) slow: BTreeSet<NodeId>,
}

impl Health {
    /// Collects this node's latest observations of the nodes and groups in `topology`.
    pub(crate) fn observe(node: &Node, cluster: &Cluster, topology: &Topology) -> Self {
        let view = cluster.view();
        let bytes = view.remotes.iter().map(|(gid, remote)| (*gid, remote.state_bytes()));
        let mut health = Self { bytes: bytes.collect(), ..Self::default() };
        let states = node.space.usage().states.into_iter();
        health.bytes.extend(states.map(|(gid, state)| (gid, state.used_bytes)));

        health.usable_bytes.insert(cluster.me, node.space.spare_bytes(Work::Write).unwrap_or(0));
        health.machines.insert(cluster.me, node.machine.clone());
        let own_address = node.peers.seeds().get(&node.options.name).cloned();
        health.addresses.extend(own_address.map(|address| (cluster.me, address)));
        health.zones.insert(cluster.me, node.options.zone.clone());
        let is_fit = |id| cluster.candidate(&node.space, id).is_fit();
        health.fit_to_lead.extend(is_fit(cluster.me).then_some(cluster.me));

        for (id, member) in topology.members() {
            let Some(peer) = view.peers.get(&id) else { continue };
            health.addresses.extend(peer.current_address().map(|address| (id, address)));
            let machine = peer.contact.last_response().map(|hello| hello.machine.clone());
            health
                .machines
                .extend(machine.filter(|machine| !machine.is_empty()).map(|machine| (id, machine)));
            if let Some(hello) = view.hello_response(id) {
                health.zones.insert(id, hello.zone.parse().ok());
                health.processes.insert(id, hello.process);
                health.fit_to_lead.extend(is_fit(id).then_some(id));
                health
                    .usable_bytes
                    .insert(id, hello.free_bytes.saturating_sub(hello.reserve_bytes));
                continue;
            }

            health.record_outage(topology, id, peer.contact.silence(member.incarnation));
        }

        let is_slow = |id: &NodeId| cluster.candidate(&node.space, *id).avoids_leading;
        health.slow = topology.active().filter(is_slow).collect();

        let failing = topology.members().filter_map(|(id, _)| Some((id, node.failing_for(id)?)));
        health.record_failing(topology, failing.collect());
        health
    }

    /// Records for how long these nodes have been failing. They still count for majorities, so only
    /// one at a time loses its replicas (HEAL-2).
    pub(super) fn record_failing(
        &mut self,
        topology: &Topology,
        nodes: BTreeMap<NodeId, Duration>,
    ) {
        for (&id, &failing_for) in &nodes {
            self.failing.insert(id);
            self.record_outage(topology, id, failing_for);
        }

        let replace_after = topology.settings.replace_after_ms.map(Duration::from_millis);
        let turn_end = replace_after.unwrap_or_default().saturating_add(REPLACEMENT_WAIT_MAX);
        let mut due: Vec<_> = nodes.into_iter().collect();
        due.retain(|(id, failing_for)| {
            self.dead.contains(id) && *failing_for < turn_end && self.can_move(topology, *id)
        });
        due.sort_by_key(|(id, failing_for)| (Reverse(*failing_for), *id));
        for (later, _) in due.iter().skip(1) {
            self.dead.remove(later);
        }
    }

    /// Returns whether the node votes in a group that has a working majority to replace it.
    fn can_move(&self, topology: &Topology, node: NodeId) -> bool {
        let voters = topology.groups.values().map(|group| &group.settled_voters);
        let mut own = voters.filter(|voters| voters.contains(&node));
        own.any(|voters| majority::agrees(from_ref(voters), |id| self.works(id)))
    }

    fn record_outage(&mut self, topology: &Topology, node: NodeId, outage: Duration) {
        let replace_after = topology.settings.replace_after_ms.map(Duration::from_millis);
        self.away.extend((outage >= AWAY_AFTER).then_some(node));
        self.dead.extend(replace_after.is_some_and(|limit| outage >= limit).then_some(node));
    }

    pub(super) fn is_reachable(&self, node: NodeId) -> bool {
        self.usable_bytes.contains_key(&node)
    }

    /// Returns whether the node is reachable and not failing. Only such a node takes part in moves.
    pub(super) fn works(&self, node: NodeId) -> bool {
        self.is_reachable(node) && !self.failing.contains(&node)
    }

    /// Returns how many bytes the node can take for new replicas.
    pub(super) fn space_for_replicas(&self, node: NodeId) -> u64 {
        self.usable_bytes.get(&node).copied().filter(|_| self.works(node)).unwrap_or(0)
    }

    /// Returns whether the node is away or dead.
    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        self.away.contains(&node) || self.dead.contains(&node)
    }

    pub(super) fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        majority::agrees(from_ref(voters), |id| self.is_reachable(id))
    }

    /// Returns whether a majority of the group's settled voters is reachable.
    pub(crate) fn serves(&self, topology: &Topology, group: GroupId) -> bool {
        topology
            .groups
            .get(&group)
            .is_some_and(|placement| self.has_majority(&placement.settled_voters))
    }

    /// Returns whether so many of these voters are dead, wiped or removed that waiting for a
    /// majority is pointless.
    pub(crate) fn has_lost(&self, topology: &Topology, voters: &BTreeSet<NodeId>) -> bool {
        let remains = |id| topology.state(id) < Some(State::Leaving) && !self.dead.contains(&id);
        !majority::agrees(from_ref(voters), |id| self.is_reachable(id) || remains(id))
    }

    /// Returns the changes that would record the zones that the nodes report. A node that is
    /// unreachable keeps its recorded zone.
    pub(super) fn zone_changes(&self, topology: &Topology) -> Vec<TopologyChange> {
        let changed = self.zones.iter().filter(|(id, zone)| topology.zone(**id) != zone.as_ref());
        changed.map(|(id, zone)| TopologyChange::Zone { node: *id, zone: zone.clone() }).collect()
    }
}
