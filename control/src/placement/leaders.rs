//! Balances the leaders of the data groups across machines, and moves leaders to `leader_zone`.
//!
//! Leaders move until the machines' leader counts differ by at most one. They do not move between
//! the nodes of one machine. A leader that moves to a machine prefers the node that already leads
//! the most groups, because groups that are led from one process share syncs and messages.
//!
//! A busy machine may share no group with an idle one. Balancing then takes a chain of transfers,
//! in which each machine between the two receives one group and hands on another.
//!
//! A group with a fit voter in `leader_zone` is led from there, and balancing never moves a leader
//! out of that zone. This also holds for the meta group, which does not count for the balance.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use api::cluster::Handover;
use api::topology::{Placement, State, Topology};
use api::{GroupId, NodeId};

use super::health::Health;
use super::layout::Layout;
use crate::control_loop::{ControlLoop, Step};
use node::Node;
use parking_lot::Mutex;
use raft::campaign::transfer;
use raft::group::view::Cluster;

/// How long leaders must have been unbalanced before they move, because a leadership transfer
/// briefly pauses the group.
const BALANCE_AFTER: Duration = Duration::from_secs(30);

/// How long a node in `leader_zone` must have been fit before leaders move to it by themselves.
/// Otherwise a node that keeps crashing would attract all leaders after each start.
const FIT_FOR: Duration = Duration::from_secs(30);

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
    let layout = Layout::new(topology, health);
    let mut leaders = now.clone();
    let meta_leader = leaders.remove(&GroupId::META);
    let in_zone = |id: &NodeId| layout.site(*id).in_leader_zone;
    let successor_in_zone = |gid: GroupId, leaders: &BTreeMap<GroupId, NodeId>| {
        let voters = candidates(topology, health, topology.groups.get(&gid)?);
        voters.filter(in_zone).min_by_key(|id| {
            let own = leaders.values().filter(|leader| *leader == id).count();
            (layout.colocated(*id, leaders.values().copied()), Reverse(own))
        })
    };

    for (&gid, leader) in now.range(GroupId(1)..) {
        if !in_zone(leader)
            && let Some(successor) = successor_in_zone(gid, &leaders)
        {
            leaders.insert(gid, successor);
        }
    }

    while let Some(chain) =
        shortest_useful_chain(&single_transfers(topology, health, &layout, &leaders))
    {
        leaders.extend(chain.transfers);
    }

    if meta_leader.is_some_and(|leader| !in_zone(&leader))
        && let Some(successor) = successor_in_zone(GroupId::META, &leaders)
    {
        leaders.insert(GroupId::META, successor);
    }

    leaders.retain(|gid, leader| now.get(gid) != Some(leader));
    leaders
}

/// Returns the voters that may take over a group. There are none while its membership changes.
fn candidates(
    topology: &Topology,
    health: &Health,
    placement: &Placement,
) -> impl Iterator<Item = NodeId> {
    placement.voters.iter().copied().filter(move |id| {
        placement.settled
            && health.fit_to_lead.contains(id)
            && topology.state(*id) == Some(State::Active)
    })
}

/// Returns the best transfer from each machine to each other one that can take a group from it.
fn single_transfers(
    topology: &Topology,
    health: &Health,
    layout: &Layout,
    leaders: &BTreeMap<GroupId, NodeId>,
) -> Vec<Chain> {
    let nodes: BTreeMap<_, _> = topology
        .members()
        .map(|(id, _)| {
            let first_node = layout.site(id).machine;
            let leads = layout.colocated(id, leaders.values().copied());
            let own = leaders.values().filter(|leader| **leader == id).count();
            (id, (Machine { first_node, leads }, own))
        })
        .collect();

    let mut best = BTreeMap::new();
    for (gid, placement) in topology.data_groups() {
        let Some(leader) = leaders.get(&gid) else { continue };
        let Some(&(from, _)) = nodes.get(leader) else { continue };
        let is_in_zone = layout.site(*leader).in_leader_zone;
        let may_lead = |id: &NodeId| !is_in_zone || layout.site(*id).in_leader_zone;
        for voter in candidates(topology, health, placement).filter(may_lead) {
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
    let start = |chain: &Chain| Chain { from: chain.from, to: chain.from, transfers: Vec::new() };
    let mut chains: Vec<_> = singles.iter().map(start).collect();
    let mut seen = BTreeSet::new();
    let difference = |chain: &Chain| chain.from.leads.saturating_sub(chain.to.leads);
    while !chains.is_empty() {
        chains.retain(|chain| seen.insert((chain.from, chain.to)));
        if chains.iter().any(|chain| difference(chain) > 1) {
            return chains.into_iter().min_by_key(|chain| Reverse(difference(chain)));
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
    let now = known_leaders(cluster, topology);
    with_sources(spread(topology, health, &now), &now)
}

fn known_leaders(cluster: &Cluster, topology: &Topology) -> BTreeMap<GroupId, NodeId> {
    topology.groups.keys().filter_map(|gid| Some((*gid, cluster.leader(*gid)?))).collect()
}

fn with_sources(
    changes: BTreeMap<GroupId, NodeId>,
    now: &BTreeMap<GroupId, NodeId>,
) -> Vec<(GroupId, NodeId, NodeId)> {
    changes.into_iter().filter_map(|(gid, to)| Some((gid, *now.get(&gid)?, to))).collect()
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

/// Decides when leaders move without an operator's request.
#[derive(Default)]
pub(super) struct Balancer {
    unbalanced_since: Option<Instant>,
    /// Since when each node has been fit to lead, by node and process.
    fit_since: BTreeMap<(NodeId, Option<u64>), Instant>,
}

impl Balancer {
    /// Takes an observation, and returns the groups whose leader should change now.
    pub(super) fn due(
        &mut self,
        topology: &Topology,
        mut health: Health,
        leaders: &BTreeMap<GroupId, NodeId>,
        now: Instant,
    ) -> BTreeMap<GroupId, NodeId> {
        let fit = health.fit_to_lead.iter().map(|id| (*id, health.processes.get(id).copied()));
        self.fit_since = fit.map(|key| (key, *self.fit_since.get(&key).unwrap_or(&now))).collect();

        if spread(topology, &health, leaders).is_empty() {
            self.unbalanced_since = None;
            return BTreeMap::new();
        }
        if now - *self.unbalanced_since.get_or_insert(now) < BALANCE_AFTER {
            return BTreeMap::new();
        }

        let layout = Layout::new(topology, &health);
        for (&(id, _), &since) in &self.fit_since {
            if layout.site(id).in_leader_zone && now - since < FIT_FOR {
                health.fit_to_lead.remove(&id);
            }
        }

        let changes = spread(topology, &health, leaders);
        if !changes.is_empty() {
            self.unbalanced_since = None;
        }
        changes
    }
}

/// Makes the transfers that a [`Balancer`] finds due, while this node leads the meta group.
pub(crate) async fn run(node: &Node, cluster: &Cluster) {
    // The lock only lets the steps share the balancer; they never overlap.
    let balancer = Mutex::new(Balancer::default());
    let step = || async {
        if cluster.leader(GroupId::META) != Some(cluster.me) {
            *balancer.lock() = Balancer::default();
            return Ok(Step::Idle);
        }
        let topology = cluster.topology();
        let health = Health::observe(node, cluster, &topology);
        let leaders = known_leaders(cluster, &topology);
        let due = balancer.lock().due(&topology, health, &leaders, Instant::now());
        balance(cluster, &with_sources(due, &leaders)).await;
        Ok(Step::Idle)
    };
    ControlLoop::every(POLL_INTERVAL).run(step).await;
}
