//! Health: which nodes answer, have room, and share a machine?

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::topology::{State, Topology};
use api::{GroupId, NodeId, majority};
use raft::Node;
use raft::group::view::Cluster;
use raft::host::disks;

/// How long a copy waits for a silent node if another one could take it.
const AWAY_AFTER: Duration = Duration::from_secs(15);

/// What one node has heard of the others. It is in no log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// The nodes that answer, and the bytes that each has free above its reserve.
    pub(super) room: BTreeMap<NodeId, u64>,
    /// Those that have been silent for longer than a restart takes.
    pub(super) away: BTreeSet<NodeId>,
    /// Those that have been silent for `cluster.replace_after`.
    pub(super) dead: BTreeSet<NodeId>,
    /// The size of each group's state.
    pub(crate) bytes: BTreeMap<GroupId, u64>,
    /// The boot id of each node's machine, as it was heard last.
    pub(super) machines: BTreeMap<NodeId, String>,
    /// The nodes that answer, and whose disks are neither nearly full nor slow.
    pub(super) fit_to_lead: BTreeSet<NodeId>,
}

impl Health {
    /// What this node has heard of the nodes and groups of `topology`.
    pub(crate) fn observe(node: &Node, cluster: &Cluster, topology: &Topology) -> Self {
        let view = cluster.view();
        let bytes = view.remotes.iter().map(|(gid, remote)| (*gid, remote.state_bytes()));
        let mut health = Self { bytes: bytes.collect(), ..Self::default() };
        health.bytes.extend(node.sizes.lock().states.clone());
        let own = node.space.metrics();
        health.room.insert(cluster.me, own.free_bytes.saturating_sub(own.reserve_bytes));
        health.machines.insert(cluster.me, node.machine.clone());
        let is_fit = !node.has_slow_disk() && !disks::with_margin(own).is_short();
        health.fit_to_lead.extend(is_fit.then_some(cluster.me));
        let patience = topology.settings.replace_after_ms.map(Duration::from_millis);
        for (id, member) in topology.members() {
            let Some(peer) = view.peers.get(&id) else { continue };
            let machine = peer.contact.last_answer().map(|hello| hello.machine.clone());
            health.machines.extend(machine.filter(|it| !it.is_empty()).map(|it| (id, it)));
            if let Some(hello) = view.answer(id) {
                let is_fit = !hello.slow_disk && node.space.disks.has_plenty(id);
                health.fit_to_lead.extend(is_fit.then_some(id));
                health.room.insert(id, hello.free_bytes.saturating_sub(hello.reserve_bytes));
                continue;
            }
            let silence = peer.contact.silence(member.incarnation);
            health.away.extend((silence >= AWAY_AFTER).then_some(id));
            health.dead.extend(patience.is_some_and(|it| silence >= it).then_some(id));
        }
        health
    }

    pub(super) fn answers(&self, node: NodeId) -> bool {
        self.room.contains_key(&node)
    }

    pub(super) fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        majority::agrees(std::slice::from_ref(voters), |id| self.answers(id))
    }

    /// Whether a majority of the group's voters answers.
    pub(crate) fn serves(&self, topology: &Topology, group: GroupId) -> bool {
        topology.groups.get(&group).is_some_and(|it| self.has_majority(&it.settled_voters))
    }

    /// Whether too many of these voters are dead, wiped or removed to wait for a majority.
    pub(crate) fn has_lost(&self, topology: &Topology, voters: &BTreeSet<NodeId>) -> bool {
        let stays = |id| topology.state(id) < Some(State::Leaving) && !self.dead.contains(&id);
        !majority::agrees(std::slice::from_ref(voters), |id| self.answers(id) || stays(id))
    }

    /// How many of `others` are on the node's machine. One that was never heard is alone on its.
    pub(super) fn beside(&self, node: NodeId, others: impl IntoIterator<Item = NodeId>) -> usize {
        let machine = self.machines.get(&node);
        let is_beside =
            |id: &NodeId| *id == node || machine.is_some() && self.machines.get(id) == machine;
        others.into_iter().filter(is_beside).count()
    }

    /// The best `count` of the nodes, one after the other. `rank` is told how many were chosen
    /// on a node's machine.
    pub(super) fn choose<R: Ord>(
        &self,
        mut nodes: Vec<NodeId>,
        count: usize,
        rank: impl Fn(NodeId, usize) -> R,
    ) -> Vec<NodeId> {
        let mut chosen = Vec::new();
        while chosen.len() < count {
            let best =
                nodes.iter().min_by_key(|id| rank(**id, self.beside(**id, chosen.iter().copied())));
            let Some(&best) = best else { break };
            nodes.retain(|id| *id != best);
            chosen.push(best);
        }
        chosen
    }
}
