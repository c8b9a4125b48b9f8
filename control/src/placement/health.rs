//! This node's observations of which nodes are reachable, have free space, and share a machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::topology::{State, Topology};
use api::{GroupId, NodeId, majority};
use raft::Node;
use raft::group::view::Cluster;
use raft::host::disks;

/// How long a copy waits for an unreachable node before another node may take the replica.
const AWAY_AFTER: Duration = Duration::from_secs(15);

/// The health of all nodes, as one node has observed it. It is not replicated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// The reachable nodes, each with its free disk space above the reserve.
    pub(super) usable_bytes: BTreeMap<NodeId, u64>,
    /// The nodes that have been unreachable for longer than a restart takes.
    pub(super) away: BTreeSet<NodeId>,
    /// The nodes that have been unreachable for `cluster.replace_after`.
    pub(super) dead: BTreeSet<NodeId>,
    /// The size of each group's state.
    pub(crate) bytes: BTreeMap<GroupId, u64>,
    /// The last known boot id of each node's machine.
    pub(super) machines: BTreeMap<NodeId, String>,
    /// The reachable nodes whose disks are neither nearly full nor slow.
    pub(super) fit_to_lead: BTreeSet<NodeId>,
}

impl Health {
    /// Collects this node's latest observations of the nodes and groups in `topology`.
    pub(crate) fn observe(node: &Node, cluster: &Cluster, topology: &Topology) -> Self {
        let view = cluster.view();
        let bytes = view.remotes.iter().map(|(gid, remote)| (*gid, remote.state_bytes()));
        let mut health = Self { bytes: bytes.collect(), ..Self::default() };
        let states = node.space.usage().states.into_iter();
        health.bytes.extend(states.map(|(gid, state)| (gid, state.used_bytes)));
        let own = node.space.metrics();
        health.usable_bytes.insert(cluster.me, own.free_bytes.saturating_sub(own.reserve_bytes));
        health.machines.insert(cluster.me, node.machine.clone());
        let is_fit = !node.has_slow_disk() && !disks::with_margin(own).is_short();
        health.fit_to_lead.extend(is_fit.then_some(cluster.me));
        let replace_after = topology.settings.replace_after_ms.map(Duration::from_millis);
        for (id, member) in topology.members() {
            let Some(peer) = view.peers.get(&id) else { continue };
            let machine = peer.contact.last_response().map(|hello| hello.machine.clone());
            health.machines.extend(machine.filter(|it| !it.is_empty()).map(|it| (id, it)));
            if let Some(hello) = view.hello_response(id) {
                let is_fit = !hello.slow_disk && node.space.disks.has_headroom(id);
                health.fit_to_lead.extend(is_fit.then_some(id));
                health
                    .usable_bytes
                    .insert(id, hello.free_bytes.saturating_sub(hello.reserve_bytes));
                continue;
            }
            let silence = peer.contact.silence(member.incarnation);
            health.away.extend((silence >= AWAY_AFTER).then_some(id));
            health.dead.extend(replace_after.is_some_and(|it| silence >= it).then_some(id));
        }
        health
    }

    pub(super) fn is_reachable(&self, node: NodeId) -> bool {
        self.usable_bytes.contains_key(&node)
    }

    pub(super) fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        majority::agrees(std::slice::from_ref(voters), |id| self.is_reachable(id))
    }

    /// Returns whether a majority of the group's settled voters is reachable.
    pub(crate) fn serves(&self, topology: &Topology, group: GroupId) -> bool {
        topology.groups.get(&group).is_some_and(|it| self.has_majority(&it.settled_voters))
    }

    /// Returns whether so many of these voters are dead, wiped or removed that waiting for a
    /// majority is pointless.
    pub(crate) fn has_lost(&self, topology: &Topology, voters: &BTreeSet<NodeId>) -> bool {
        let remains = |id| topology.state(id) < Some(State::Leaving) && !self.dead.contains(&id);
        !majority::agrees(std::slice::from_ref(voters), |id| self.is_reachable(id) || remains(id))
    }

    /// Counts the nodes among `others` that run on the same machine as `node`. A node whose machine
    /// is unknown shares it with no other node.
    pub(super) fn colocated(
        &self,
        node: NodeId,
        others: impl IntoIterator<Item = NodeId>,
    ) -> usize {
        let machine = self.machines.get(&node);
        let is_colocated =
            |id: &NodeId| *id == node || machine.is_some() && self.machines.get(id) == machine;
        others.into_iter().filter(is_colocated).count()
    }

    /// Greedily picks the `count` nodes with the lowest rank. `rank` receives a node, and the
    /// number of nodes already picked on its machine.
    pub(super) fn choose<R: Ord>(
        &self,
        mut nodes: Vec<NodeId>,
        count: usize,
        rank: impl Fn(NodeId, usize) -> R,
    ) -> Vec<NodeId> {
        let mut chosen = Vec::new();
        while chosen.len() < count {
            let best = nodes
                .iter()
                .min_by_key(|id| rank(**id, self.colocated(**id, chosen.iter().copied())));
            let Some(&best) = best else { break };
            nodes.retain(|id| *id != best);
            chosen.push(best);
        }
        chosen
    }
}
