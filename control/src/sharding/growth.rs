//! Decides when the setting `auto_groups` adds a group.
//!
//! The aim is one shared group per data node, once there are more data nodes than replicas. A node
//! then holds about `cluster.replicas` shared groups however large the cluster is, which bounds its
//! threads, descriptors and maps. No group is ever removed automatically.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::limits::GROUPS_MAX;
use api::topology::{GroupState, Phase, Placement, Topology};
use api::{GroupId, NodeId};
use state::MetaState;

use super::policy;

/// How long the data nodes must stay the same if `cluster.replace_after` is `never`.
const DEFAULT_WAIT: Duration = Duration::from_secs(600);

/// Times how long the data nodes have been the same, so that replacing one adds no group. The time
/// is not replicated, so a new meta leader may wait again.
#[derive(Default)]
pub(super) struct GrowthTimer {
    /// Locked only because the steps of a control loop take shared references.
    seen: Mutex<Option<Seen>>,
}

struct Seen {
    nodes: Vec<NodeId>,
    since: Instant,
}

impl GrowthTimer {
    /// Records the data nodes, and returns whether they have been the same for long enough.
    pub(super) fn observe(&self, topology: &Topology, now: Instant) -> bool {
        let nodes: Vec<_> = data_nodes(topology).collect();
        let mut seen = self.seen.lock();
        let since = seen.take().filter(|seen| seen.nodes == nodes).map_or(now, |seen| seen.since);
        *seen = Some(Seen { nodes, since });
        now - since
            >= topology.settings.replace_after_ms.map_or(DEFAULT_WAIT, Duration::from_millis)
    }
}

fn data_nodes(topology: &Topology) -> impl Iterator<Item = NodeId> {
    // The same nodes may hold all data groups.
    topology.hosts(GroupId(1))
}

/// Returns how many groups `auto_groups` would add, whether or not it is on. A cluster whose last
/// group was removed stays without one.
pub(crate) fn missing(topology: &Topology) -> usize {
    let nodes = data_nodes(topology).count();
    let groups = || topology.data_groups().map(|(_, group)| group);
    let staying = || groups().filter(|group| group.state <= GroupState::Active);
    let exceeds_replicas = topology.settings.replicas.is_some_and(|replicas| nodes > replicas);
    if !exceeds_replicas || staying().next().is_none() {
        return 0;
    }
    let shared = staying().filter(|group| !group.dedicated).count();
    nodes.saturating_sub(shared).min((GROUPS_MAX as usize).saturating_sub(staying().count()))
}

/// Returns whether a group should be added as far as the meta state shows: one is missing, and no
/// group, replica or shard is changing.
pub(super) fn is_due(meta: &MetaState) -> bool {
    let topology = &*meta.topology;
    let is_steady = |group: &Placement| {
        group.state == GroupState::Active
            && group.settled
            && group.replicas.values().all(|replica| replica.phase == Phase::Ready)
    };
    topology.auto_groups
        && missing(topology) > 0
        && topology.groups.values().all(is_steady)
        && meta.sharding.moves.is_empty()
        && policy::wanted(meta).is_empty()
}

/// Returns whether the cluster would add another group for `removed`. `before` and `after` are the
/// topologies on either side of the removal.
pub(super) fn would_replace(removed: GroupId, before: &Topology, after: &Topology) -> bool {
    let is_shared = before.groups.get(&removed).is_some_and(|group| !group.dedicated);
    is_shared && after.auto_groups && missing(after) > 0
}
