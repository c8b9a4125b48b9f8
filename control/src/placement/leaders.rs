//! Balances the leaders of the data groups across machines.
//!
//! Leaders move until the machines' leader counts differ by at most one. They do not move between
//! the nodes of one machine. A leader that moves to a machine prefers the node that already leads
//! the most groups, because groups that are led from one process share syncs and messages.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use api::cluster::Handover;
use api::topology::{State, Topology};
use api::version;
use api::{GroupId, NodeId};

use super::health::Health;
use crate::control_loop::{ControlLoop, Step};
use parking_lot::Mutex;
use raft::campaign::transfer;
use raft::group::view::Cluster;
use raft::node::Node;

/// How long leaders must have been unbalanced before they move, because a leadership transfer
/// briefly pauses the group.
const BALANCE_AFTER: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Computes the groups whose leader should change, each with its new leader. `now` holds the
/// current leaders.
pub(super) fn spread(
    topology: &Topology,
    health: &Health,
    now: &BTreeMap<GroupId, NodeId>,
) -> BTreeMap<GroupId, NodeId> {
    let mut leaders = now.clone();
    loop {
        let count = |(id, _)| {
            let own = leaders.values().filter(|leader| **leader == id).count();
            (id, (health.colocated(id, leaders.values().copied()), own))
        };
        let counts = &BTreeMap::from_iter(topology.members().map(count));
        let settled = topology.data_groups().filter(|(_, it)| it.settled);
        let choices = settled.flat_map(|(gid, it)| it.voters.iter().map(move |to| (gid, *to)));
        let gains = choices.filter_map(|(gid, to)| {
            let ((here, _), (there, own)) = (counts.get(leaders.get(&gid)?)?, counts.get(&to)?);
            let is_fit =
                health.fit_to_lead.contains(&to) && topology.state(to) == Some(State::Active);
            (is_fit && *here > there + 1).then(|| (here - there, *own, gid, Reverse(to)))
        });
        let Some((.., gid, Reverse(to))) = gains.max() else { break };
        leaders.insert(gid, to);
    }
    leaders.retain(|gid, leader| now.get(gid) != Some(leader));
    leaders
}

/// Applies [`spread`] to the leaders that this node knows. Returns each transfer as the group, its
/// current leader and its new leader.
pub(super) fn wanted(
    cluster: &Cluster,
    topology: &Topology,
    health: &Health,
) -> Vec<(GroupId, NodeId, NodeId)> {
    let groups = topology.data_groups().filter(|_| topology.cluster_version >= version::NODE_ROLES);
    let now = groups.filter_map(|(gid, _)| Some((gid, cluster.leader(gid)?))).collect();
    let changes = spread(topology, health, &now).into_iter();
    changes.filter_map(|(gid, to)| Some((gid, *now.get(&gid)?, to))).collect()
}

/// Converts transfers to their API type, which has node names instead of ids.
pub(super) fn named(cluster: &Cluster, wanted: &[(GroupId, NodeId, NodeId)]) -> Vec<Handover> {
    let named = |&(gid, from, to): &(GroupId, _, _)| Handover {
        gid: gid.0,
        from: cluster.name(from),
        to: cluster.name(to),
    };
    wanted.iter().map(named).collect()
}

/// Requests each of the leadership transfers from the group's current leader.
pub(super) async fn balance(cluster: &Cluster, wanted: &[(GroupId, NodeId, NodeId)]) {
    join_all(
        wanted.iter().map(|&(gid, from, to)| transfer::request_transfer(cluster, gid, from, to)),
    )
    .await;
}

/// Balances leaders that stay unbalanced for `BALANCE_AFTER`, while this node leads the meta group.
pub(crate) async fn run(node: &Node, cluster: &Cluster) {
    let balanced_at = Mutex::new(Instant::now());
    let step = || async {
        let (topology, leads) =
            (cluster.topology(), cluster.leader(GroupId::META) == Some(cluster.me));
        let wanted =
            leads.then(|| wanted(cluster, &topology, &Health::observe(node, cluster, &topology)));
        let wanted = wanted.unwrap_or_default();
        if wanted.is_empty() || balanced_at.lock().elapsed() >= BALANCE_AFTER {
            balance(cluster, &wanted).await;
            *balanced_at.lock() = Instant::now();
        }
        Ok(Step::Idle)
    };
    ControlLoop::every(POLL_INTERVAL).run(step).await;
}
