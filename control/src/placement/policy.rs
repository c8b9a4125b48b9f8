//! Pure functions that decide which nodes should hold a group's replicas, and which of those vote.
//!
//! A group has `cluster.replicas` replicas, or one on every active node if there are fewer nodes.
//! The largest odd number of them vote. A replica moves if its node is drained, removed or dead.
//! Replicas also move for balance: first to spread each group over the zones, then over the
//! machines, and then to even out the nodes' replica counts. A replica that moves keeps its vote
//! until its replacement has caught up. A node that is failing counts as unreachable here.
//!
//! The meta group has a replica on every node, and its number of voters also follows
//! `cluster.replicas`. A controller holds no other group.
//!
//! # Invariants
//!
//! * ZONE-1: in a healthy, settled cluster, each group has as few nodes above their zone's cap as
//!   the nodes and their free space allow.
//! * ZONE-2: while all nodes are reachable, no step of balancing puts more of a group's voters
//!   above their zone's cap.
//! * ZONE-3: zones and `leader_zone` never prevent a repair or an election.
//! * ZONE-4: without zones, the rules for zones move no replica or leader, so an upgrade moves no
//!   data.

mod forecast;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::topology::{GroupState, Move, Phase, Placement, State, Topology, VOTERS_MIN};
use api::{GroupId, NodeId, majority};

pub(super) use self::forecast::forecast;
#[cfg(test)]
pub(super) use self::forecast::reports;
use super::health::Health;
use super::layout::{Layout, Site, zone_cap};

/// A new replica needs this multiple of its state's size, because a snapshot is stored beside it.
const SPACE_FACTOR: u64 = 2;

/// Represents any data group, because the same nodes may hold all of them.
const DATA: GroupId = GroupId(1);

/// How many replicas of data groups each node has or is about to have.
type Loads = BTreeMap<NodeId, usize>;

fn loads(topology: &Topology) -> Loads {
    let mut loads = Loads::new();
    for node in topology.data_groups().flat_map(|(_, placement)| loaded(topology, placement)) {
        *loads.entry(node).or_default() += 1;
    }
    loads
}

/// Returns the nodes whose load includes this group. If the group has too many replicas, learners
/// that have caught up do not count, because they are about to be dropped.
fn loaded(topology: &Topology, placement: &Placement) -> impl Iterator<Item = NodeId> {
    let holders = || placement.nodes(|phase| phase <= Phase::Ready);
    let too_many =
        size(topology, DATA, placement.size).is_some_and(|size| holders().count() > size);
    holders().filter(move |id| {
        !too_many || placement.voters.contains(id) || placement.phase(*id) < Some(Phase::Ready)
    })
}

/// Returns the desired number of replicas of a group, or `None` to keep the number that it has.
fn size(topology: &Topology, group: GroupId, own: Option<usize>) -> Option<usize> {
    Some(topology.hosts(group).take(own.or(topology.settings.replicas)?).count())
}

/// Returns the next placement change of any group. The meta group comes last, because its voters
/// are chosen by where the data is.
pub(crate) fn next(topology: &Topology, health: &Health) -> Option<Move> {
    let loads = loads(topology);
    let layout = Layout::new(topology, health);
    let choices = choices(topology, health, &layout, &loads);
    choices.iter().find_map(Choice::step).or_else(|| {
        let (&Choice { group, placement, .. }, to) = spread(&choices, &mut Swaps::new())?;
        let version = placement.version;
        let voters = placement.voters.clone();
        Some(Move { group, version, voters, add: [to].into(), drop: [].into() })
    })
}

fn choices<'a>(
    topology: &'a Topology,
    health: &'a Health,
    layout: &'a Layout,
    loads: &'a Loads,
) -> Vec<Choice<'a>> {
    let groups = topology.groups.keys().rev();
    groups.filter_map(|group| Choice::new(topology, health, layout, loads, *group)).collect()
}

/// A possible move of one replica, between two positions in the list of reachable hosts.
struct Swap {
    from: usize,
    to: usize,
    /// An upper bound of the gain, which is exact except for the load.
    bound: Gain,
}

/// The swaps of each group. They do not depend on other groups, so a forecast keeps them between
/// moves.
type Swaps = BTreeMap<GroupId, Vec<Swap>>;

/// How much moving a replica improves the balance. An earlier field outweighs the later ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Gain {
    zone: isize,
    machine: isize,
    load: isize,
}

/// Finds the group and the node for which moving one replica has the highest [`Gain`].
/// [`Choice::step`] later drops the replica that has become surplus.
fn spread<'a>(choices: &'a [Choice<'a>], swaps: &mut Swaps) -> Option<(&'a Choice<'a>, NodeId)> {
    let &Choice { topology, health, loads, .. } = choices.first()?;
    // Balancing waits for all other changes, so that it works with stable loads. It waits for all
    // zones, so that a rolling restart that sets them moves data only once.
    if choices.iter().any(Choice::is_changing) || topology.has_partial_zones() {
        return None;
    }

    let hosts: Vec<_> = topology.hosts(DATA).filter(|id| health.works(*id)).collect();
    let load = |id: &NodeId| loads.get(id).map_or(0, |load| load.cast_signed());
    let loads: Vec<_> = hosts.iter().map(load).collect();

    let mut most = Gain::default();
    let mut best = None;
    for choice in choices {
        for swap in swaps.entry(choice.group).or_insert_with(|| choice.swaps(&hosts)).iter() {
            if swap.bound <= most {
                break;
            }
            let to = *hosts.get(swap.to)?;
            let gain = Gain { load: loads.get(swap.from)? - loads.get(swap.to)? - 1, ..swap.bound };

            // A node that has lost its replicas for a slow disk looks sound while it is idle. An
            // even load is no reason to take a replica from a sound node for it (HEAL-6).
            let is_only_for_load = gain.zone == 0 && gain.machine == 0;
            if is_only_for_load && health.slow.contains(&to) {
                continue;
            }

            if gain > most && choice.can_take(to) {
                most = gain;
                best = Some((choice, to));
            }
        }
    }
    best
}

/// Returns the topology as it will be once the planner has recorded the reported zones.
fn with_reported_zones(topology: &Topology, health: &Health) -> Topology {
    let mut future = topology.clone();
    for change in health.zone_changes(topology) {
        future.apply(&change);
    }
    future
}

/// Chooses the initial voters of a new group. Returns `None` unless a majority of them is reachable
/// and has free space.
pub(crate) fn initial_voters(
    topology: &Topology,
    health: &Health,
    own_size: Option<usize>,
) -> Option<BTreeSet<NodeId>> {
    let loads = loads(topology);
    let nodes: Vec<_> = topology.hosts(DATA).collect();
    let count = odd(size(topology, DATA, own_size).unwrap_or(nodes.len()));
    let is_fit = |id| health.space_for_replicas(id) > 0;
    let rank = |id, cost| (health.dead.contains(&id), !is_fit(id), cost, loads.get(&id));
    let layout = Layout::new(&with_reported_zones(topology, health), health);
    let voters: BTreeSet<_> =
        layout.choose(nodes, count, zone_cap(count), rank).into_iter().collect();
    majority::agrees(std::slice::from_ref(&voters), is_fit).then_some(voters)
}

/// Returns whether the node has a replica of a data group, or a vote in the meta group.
pub(super) fn is_needed(topology: &Topology, node: NodeId) -> bool {
    topology.groups.iter().any(|(gid, placement)| match *gid {
        GroupId::META => votes(placement, node),
        _ => placement.phase(node).is_some_and(|phase| phase != Phase::Left),
    })
}

fn votes(placement: &Placement, node: NodeId) -> bool {
    placement.voters.contains(&node) || placement.settled_voters.contains(&node)
}

/// The inputs for choosing one group's replicas and voters.
struct Choice<'a> {
    topology: &'a Topology,
    health: &'a Health,
    layout: &'a Layout,
    loads: &'a Loads,
    group: GroupId,
    placement: &'a Placement,
    /// The desired number of replicas.
    size: usize,
}

impl<'a> Choice<'a> {
    /// Returns `None` if the group must not change, because it is forming or has no desired size.
    fn new(
        topology: &'a Topology,
        health: &'a Health,
        layout: &'a Layout,
        loads: &'a Loads,
        group: GroupId,
    ) -> Option<Self> {
        let placement = topology
            .groups
            .get(&group)
            .filter(|placement| placement.state != GroupState::Forming)?;
        Some(Self {
            topology,
            health,
            layout,
            loads,
            group,
            placement,
            size: size(topology, group, placement.size)?,
        })
    }

    fn step(&self) -> Option<Move> {
        if self.is_complete() {
            return None;
        }

        let Self { topology, group, placement, .. } = *self;
        let chosen = self.chosen();
        let voters = self.voters(&chosen);
        let add: BTreeSet<_> = chosen.iter().copied().filter(|id| !self.holds(*id)).collect();

        let is_surplus = |id: &NodeId| match group {
            // The meta replica goes last, because until then the node may have to lead a group.
            GroupId::META => {
                topology.state(*id) == Some(State::Leaving) && !is_needed(topology, *id)
            }
            _ => !chosen.contains(id) && !placement.voters.contains(id),
        };
        let holders = self.holders().filter(|id| placement.settled && !voters.contains(id));
        let drop: BTreeSet<_> = holders.filter(is_surplus).collect();

        let has_changed = voters != placement.voters || !add.is_empty() || !drop.is_empty();
        has_changed.then_some(Move { group, version: placement.version, voters, add, drop })
    }

    /// Returns whether this is a data group with the desired replicas and voters, all caught up and
    /// on nodes that are reachable and may keep them. Its learner must not be a better voter.
    fn is_complete(&self) -> bool {
        let Self { topology, health, placement, .. } = *self;
        let is_healthy = |id| {
            placement.phase(id) == Some(Phase::Ready)
                && topology.may_host(id, self.group)
                && health.works(id)
        };
        self.group != GroupId::META
            && (self.holders().count(), placement.voters.len()) == (self.size, odd(self.size))
            && self.holders().all(is_healthy)
            && (self.size == odd(self.size)
                || self.voters(&self.holders().collect::<Vec<_>>()) == placement.voters)
    }

    /// Returns the moves between `hosts` that do not make the group's zones or machines worse, with
    /// the highest bound first. Only a complete, active group has any.
    fn swaps(&self, hosts: &[NodeId]) -> Vec<Swap> {
        if self.placement.state != GroupState::Active || !self.is_complete() {
            return Vec::new();
        }

        let (holders, others): (Vec<_>, Vec<_>) =
            hosts.iter().copied().enumerate().partition(|(_, id)| self.holds(*id));
        let cap = self.zone_cap();
        let sites: Vec<_> = holders.iter().map(|(_, id)| self.layout.site(*id)).collect();
        let own_cost = |site: &Site| site.cost_instead_of(*site, site.neighbours(&sites), cap);
        let costs: Vec<_> = sites.iter().map(own_cost).collect();

        let mut swaps = Vec::new();
        for (to, id) in others {
            let target = self.layout.site(id);
            let neighbours = target.neighbours(&sites);
            for ((&(from, _), source), before) in holders.iter().zip(&sites).zip(&costs) {
                let after = target.cost_instead_of(*source, neighbours, cap);
                let bound = Gain {
                    zone: before.zone as isize - after.zone as isize,
                    machine: before.colocated.cast_signed() - after.colocated.cast_signed(),
                    load: isize::MAX,
                };
                swaps.extend((after <= *before).then_some(Swap { from, to, bound }));
            }
        }
        swaps.sort_by_key(|swap| Reverse(swap.bound));
        swaps
    }

    /// Returns whether the group is in the middle of a change that can make progress.
    fn is_changing(&self) -> bool {
        let Self { topology, health, placement, .. } = *self;
        let moves = || placement.nodes(|phase| phase != Phase::Ready).any(|id| health.works(id));
        (!placement.settled || moves()) && health.serves(topology, self.group)
    }

    /// Returns the nodes that should eventually hold the group. For the meta group, these are the
    /// nodes that may vote.
    fn chosen(&self) -> Vec<NodeId> {
        let placement = self.placement;
        let is_meta = self.group == GroupId::META;
        let mut chosen = if is_meta { self.best_for_meta() } else { self.best_for_data() };
        // Without a replacement, a drain waits. So does a removal that would leave too few voters.
        for (state, size) in [(State::Draining, self.size), (State::Leaving, VOTERS_MIN)] {
            let going = self.holders().filter(|id| self.topology.state(*id) == Some(state));
            let mut going: Vec<_> = going.filter(|id| !is_meta || votes(placement, *id)).collect();
            going.sort_by_key(|id| !placement.voters.contains(id));
            going.truncate(size.min(self.size).saturating_sub(chosen.len()));
            chosen.extend(going);
        }
        chosen
    }

    /// Returns the active nodes that should hold a data group, best first.
    fn best_for_data(&self) -> Vec<NodeId> {
        let Self { topology, health, placement, .. } = *self;
        let fit: Vec<_> =
            topology.hosts(DATA).filter(|id| self.holds(*id) || self.can_take(*id)).collect();
        self.layout.choose(fit, self.size, self.zone_cap(), |id, cost| {
            let dead = health.dead.contains(&id);
            let silent = !health.works(id);
            let phase = placement.phase(id);
            let learns = !placement.voters.contains(&id);
            let stuck = health.away.contains(&id) && phase < Some(Phase::Ready);
            // The first tuple decides whether a replica is replaced. The second one ranks the
            // candidates, and decides which replicas stay if there are too many. The zone leads
            // it, so that a group keeps its only replica in a zone while that node restarts.
            (
                (dead, stuck, !self.holds(id)),
                (cost.zone, silent, cost.colocated, self.load(id), learns, Reverse(phase)),
            )
        })
    }

    /// Returns the active nodes that should vote in the meta group, best first.
    fn best_for_meta(&self) -> Vec<NodeId> {
        let Self { topology, health, placement, .. } = *self;
        let is_fit = |id: &NodeId| votes(placement, *id) || !health.is_gone(*id);
        let fit: Vec<_> = topology.active().filter(is_fit).collect();
        self.layout.choose(fit, self.size, self.zone_cap(), |id, cost| {
            let dead = health.dead.contains(&id);
            let silent = !health.works(id);
            let learns = !placement.voters.contains(&id);
            (dead, learns && silent, cost, learns, silent, Reverse(self.load(id)))
        })
    }

    /// Returns the next voters. A replica is promoted only if it has caught up and is reachable.
    fn voters(&self, chosen: &[NodeId]) -> BTreeSet<NodeId> {
        let Self { health, placement, .. } = *self;
        let is_fit =
            |id: &NodeId| votes(placement, *id) || chosen.contains(id) && health.works(*id);
        let fit: Vec<_> = placement.nodes(|phase| phase == Phase::Ready).filter(is_fit).collect();
        let arrived = fit.iter().filter(|id| chosen.contains(id)).count();
        let count = odd(chosen.len()).min(odd(arrived).max(placement.voters.len()));
        let voters = self.layout.choose(fit, count, self.zone_cap(), |id, cost| {
            let goes = !chosen.contains(&id);
            let learns = !placement.voters.contains(&id);
            (goes, health.dead.contains(&id), cost.zone, learns, !health.works(id))
        });
        let voters: BTreeSet<_> = voters.into_iter().collect();
        let is_safe = health.has_majority(&voters) && !self.is_premature(&voters, chosen);
        if is_safe { voters } else { placement.voters.clone() }
    }

    /// Returns whether a reachable voter would pass its vote to a learner in a worse zone, although
    /// its replacement is on the way (ZONE-2).
    fn is_premature(&self, voters: &BTreeSet<NodeId>, chosen: &[NodeId]) -> bool {
        let Self { health, layout, placement, .. } = *self;
        let is_coming = |id| placement.phase(id) < Some(Phase::Ready) && !health.is_gone(id);
        let cap = self.zone_cap();
        chosen.iter().copied().any(is_coming)
            && voters.len() == placement.voters.len()
            && placement.voters.difference(voters).all(|id| health.works(*id))
            && layout.zone_cost(voters, cap) > layout.zone_cost(&placement.voters, cap)
    }

    fn zone_cap(&self) -> usize {
        zone_cap(odd(self.size))
    }

    fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.placement.nodes(|phase| phase <= Phase::Ready)
    }

    fn holds(&self, node: NodeId) -> bool {
        self.placement.phase(node).is_some_and(|phase| phase <= Phase::Ready)
    }

    /// Returns whether the node has no replica of this group, and has space for one in addition to
    /// the replicas that it is about to receive.
    fn can_take(&self, node: NodeId) -> bool {
        let coming =
            self.topology.replicas_of(node).filter(|(_, replica)| replica.phase < Phase::Ready);
        let groups = coming.map(|(gid, _)| gid).chain([self.group]);
        let bytes: u64 = groups.filter_map(|gid| self.health.bytes.get(&gid)).sum();
        self.placement.phase(node).is_none()
            && self.health.space_for_replicas(node) / SPACE_FACTOR > bytes
    }

    /// Returns the node's load without this group.
    fn load(&self, node: NodeId) -> usize {
        let is_own = self.group != GroupId::META
            && loaded(self.topology, self.placement).any(|id| id == node);
        self.loads.get(&node).map_or(0, |load| load - usize::from(is_own))
    }
}

/// Returns the largest odd number up to `count`, and at least 1.
fn odd(count: usize) -> usize {
    count.saturating_sub(1) | 1
}
