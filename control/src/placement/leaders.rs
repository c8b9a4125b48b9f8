//! Balances the leaders of the data groups across machines.
//!
//! Leaders move until the machines' leader counts differ by at most one. They do not move between
//! the nodes of one machine. A leader that moves to a machine prefers the node that already leads
//! the most groups, because groups that are led from one process share syncs and messages.
//!
//! A busy machine may share no group with an idle one. Balancing then takes a chain of transfers,
//! in which each machine between the two receives one group and hands on another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use api::cluster::Handover;
use api::topology::{State, Topology};
use api::version;
use api::{GroupId, NodeId};

use super::health::Health;
use super::layout::Layout;
use crate::control_loop::{ControlLoop, Step};
use parking_lot::Mutex;
use raft::campaign::transfer;
use raft::group::view::Cluster;
use raft::node::Node;

/// How long leaders must have been unbalanced before they move, because a leadership transfer
/// briefly pauses the group.
const BALANCE_AFTER: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A machine, identified by its first node, and the number of groups that it leads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Machine {
    first_node: NodeId,
    leads: usize,
}

/// Transfers that together move one leader from one machine to another.
struct Chain {
    from: Machine,
    to: Machine,
    /// Each group with its new leader.
    transfers: Vec<(GroupId, NodeId)>,
}

/// Computes the groups whose leader should change, each with its new leader. `now` holds the
/// current leaders.
pub(super) fn spread(
    topology: &Topology,
    health: &Health,
    now: &BTreeMap<GroupId, NodeId>,
) -> BTreeMap<GroupId, NodeId> {
    let layout = Layout::of(topology, health);
    let mut leaders = now.clone();
    while let Some(chain) =
        shortest_useful_chain(&single_transfers(topology, health, &layout, &leaders))
    {
        leaders.extend(chain.transfers);
    }
    leaders.retain(|gid, leader| now.get(gid) != Some(leader));
    leaders
}

/// Returns the best transfer from each machine to each other one that can take a group from it.
fn single_transfers(
    topology: &Topology,
    health: &Health,
    layout: &Layout,
    leaders: &BTreeMap<GroupId, NodeId>,
) -> Vec<Chain> {
    let nodes = BTreeMap::from_iter(topology.members().map(|(id, _)| {
        let first_node = layout.site(id).machine;
        let leads = layout.colocated(id, leaders.values().copied());
        let own = leaders.values().filter(|leader| **leader == id).count();
        (id, (Machine { first_node, leads }, own))
    }));
    let is_fit = |id| health.fit_to_lead.contains(&id) && topology.state(id) == Some(State::Active);
    let mut best = BTreeMap::new();
    for (gid, placement) in topology.data_groups().filter(|(_, it)| it.settled) {
        let Some(&(from, _)) = leaders.get(&gid).and_then(|id| nodes.get(id)) else { continue };
        for &voter in placement.voters.iter().filter(|id| is_fit(**id)) {
            if let Some(&(to, own)) = nodes.get(&voter).filter(|(to, _)| *to != from) {
                let rank = (own, gid, Reverse(voter));
                let kept = best.entry((from, to)).or_insert(rank);
                *kept = rank.max(*kept);
            }
        }
    }
    let chain =
        |((from, to), (_, gid, Reverse(voter)))| Chain { from, to, transfers: vec![(gid, voter)] };
    best.into_iter().map(chain).collect()
}

/// Searches breadth first for a chain whose first machine leads at least two groups more than its
/// last. Among the shortest, it picks the one with the largest difference.
fn shortest_useful_chain(singles: &[Chain]) -> Option<Chain> {
    let start = |it: &Chain| Chain { from: it.from, to: it.from, transfers: Vec::new() };
    let (mut chains, mut seen) = (Vec::from_iter(singles.iter().map(start)), BTreeSet::new());
    let difference = |it: &Chain| it.from.leads.saturating_sub(it.to.leads);
    while !chains.is_empty() {
        chains.retain(|it| seen.insert((it.from, it.to)));
        if chains.iter().any(|it| difference(it) > 1) {
            return chains.into_iter().min_by_key(|it| Reverse(difference(it)));
        }
        let longer = chains.iter().flat_map(|chain| {
            singles.iter().filter(|next| next.from == chain.to).map(|next| Chain {
                from: chain.from,
                to: next.to,
                transfers: [chain.transfers.as_slice(), &next.transfers].concat(),
            })
        });
        chains = longer.collect();
    }
    None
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
