//! Policy: where should a group's replicas be, and which of them vote? Pure.
//!
//! A group has `cluster.replicas` replicas, or one on every active node if those are fewer.
//! The largest odd number of them vote. A replica stays where it is unless its node goes or is
//! dead, and it votes until its replacement has caught up. The meta group is on every node, and
//! has as many voters as the others.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::topology::{Change, Move, Phase, Placement, State, Topology, VOTERS_MIN};
use api::{GroupId, NodeId, majority};

/// A new replica takes so many times its state's size: a snapshot lies beside it.
const ROOM_FACTOR: u64 = 2;

/// Far more rounds of a forecast than one group takes.
const ROUNDS_MAX: usize = 64;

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
    pub(super) bytes: BTreeMap<GroupId, u64>,
}

impl Health {
    pub(super) fn answers(&self, node: NodeId) -> bool {
        self.room.contains_key(&node)
    }

    pub(super) fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        majority::agrees(std::slice::from_ref(voters), |id| self.answers(id))
    }
}

/// The next step of some group. The meta group comes last: its voters follow the data.
pub(super) fn next(topology: &Topology, health: &Health) -> Option<Move> {
    let size = topology.settings.replicas?.min(topology.active().count());
    topology
        .groups
        .iter()
        .rev()
        .find_map(|(&group, placement)| Choice { topology, health, group, placement, size }.step())
}

/// Where the topology comes to rest if the nodes stay as they are, and groups have majorities.
pub(super) fn forecast(topology: &Topology, health: &Health) -> Topology {
    let mut future = topology.clone();
    for _ in 0..ROUNDS_MAX * topology.groups.len() {
        let version = future.version;
        let planned = next(&future, health).map(|step| vec![Change::Place(step)]);
        for change in planned.unwrap_or_else(|| reports(&future, health)) {
            future.apply(&change);
        }
        if future.version == version {
            break;
        }
    }
    future
}

/// What leaders and nodes report next.
pub(super) fn reports(topology: &Topology, health: &Health) -> Vec<Change> {
    let mut reports = Vec::new();
    for (&group, placement) in &topology.groups {
        if !placement.settled {
            reports.push(Change::Settled { group, version: placement.version });
        }
        for (&node, replica) in placement.replicas.iter().filter(|(id, _)| health.answers(**id)) {
            let advance = |to| Change::Advance { group, node, stay: replica.stay, to };
            match replica.phase {
                Phase::Waiting => {
                    reports.extend([Phase::Copying, Phase::Ready].map(Some).map(advance))
                }
                Phase::Copying => reports.push(advance(Some(Phase::Ready))),
                Phase::Left => reports.push(advance(None)),
                Phase::Ready | Phase::Leaving => {}
            }
        }
    }
    reports
}

/// Whether a group needs the node: it has a replica of a data group, or a vote.
pub(super) fn is_needed(topology: &Topology, node: NodeId) -> bool {
    topology.groups.iter().any(|(gid, placement)| match *gid {
        GroupId::META => votes(placement, node),
        _ => placement.phase(node).is_some_and(|phase| phase != Phase::Left),
    })
}

fn votes(placement: &Placement, node: NodeId) -> bool {
    placement.voters.contains(&node) || placement.settled_voters.contains(&node)
}

/// The choice for one group.
struct Choice<'a> {
    topology: &'a Topology,
    health: &'a Health,
    group: GroupId,
    placement: &'a Placement,
    /// How many replicas it shall have.
    size: usize,
}

impl Choice<'_> {
    fn step(&self) -> Option<Move> {
        let Self { topology, group, placement, .. } = *self;
        let chosen = self.chosen();
        let voters = self.voters(&chosen);
        let add: BTreeSet<_> = chosen.iter().copied().filter(|id| !self.holds(*id)).collect();
        let is_surplus = |id: &NodeId| match group {
            // Last, because until then the node may have to lead another group.
            GroupId::META => {
                topology.state(*id) == Some(State::Leaving) && !is_needed(topology, *id)
            }
            _ => !chosen.contains(id) && !placement.voters.contains(id),
        };
        let holders = self.holders().filter(|id| placement.settled && !voters.contains(id));
        let drop: BTreeSet<_> = holders.filter(is_surplus).collect();
        let is_news = voters != placement.voters || !add.is_empty() || !drop.is_empty();
        is_news.then_some(Move { group, version: placement.version, voters, add, drop })
    }

    /// The nodes that shall hold it in the end; of the meta group, those that may vote.
    fn chosen(&self) -> Vec<NodeId> {
        let (placement, is_meta) = (self.placement, self.group == GroupId::META);
        let mut chosen = if is_meta { self.best_for_meta() } else { self.best_for_data() };
        chosen.truncate(self.size);
        // Without a replacement a drain waits, and so does a removal that would leave too few.
        for (state, size) in [(State::Draining, self.size), (State::Leaving, VOTERS_MIN)] {
            let going = self.holders().filter(|id| self.topology.state(*id) == Some(state));
            let mut going: Vec<_> = going.filter(|id| !is_meta || votes(placement, *id)).collect();
            going.sort_by_key(|id| !placement.voters.contains(id));
            going.truncate(size.min(self.size).saturating_sub(chosen.len()));
            chosen.extend(going);
        }
        chosen
    }

    /// The active nodes that could hold a data group, best first.
    fn best_for_data(&self) -> Vec<NodeId> {
        let Self { topology, health, placement, .. } = *self;
        let mut fit =
            Vec::from_iter(topology.active().filter(|id| self.holds(*id) || self.can_take(*id)));
        fit.sort_by_cached_key(|&id| {
            let (dead, silent) = (health.dead.contains(&id), !health.answers(id));
            let (phase, learns) = (placement.phase(id), !placement.voters.contains(&id));
            let stuck = health.away.contains(&id) && phase < Some(Phase::Ready);
            // Whether to give its replica up; then, among too many holders, who stays.
            ((dead, stuck, !self.holds(id)), (silent, learns, Reverse(phase), self.load(id)))
        });
        fit
    }

    /// The active nodes that could vote in the meta group, best first.
    fn best_for_meta(&self) -> Vec<NodeId> {
        let Self { topology, health, placement, .. } = *self;
        let is_gone = |id| health.away.contains(&id) || health.dead.contains(&id);
        let mut fit =
            Vec::from_iter(topology.active().filter(|id| votes(placement, *id) || !is_gone(*id)));
        fit.sort_by_cached_key(|&id| {
            let (dead, silent) = (health.dead.contains(&id), !health.answers(id));
            (dead, !placement.voters.contains(&id), silent, Reverse(self.load(id)))
        });
        fit
    }

    /// Who shall vote next. Nobody is promoted who has not caught up, or is silent.
    fn voters(&self, chosen: &[NodeId]) -> BTreeSet<NodeId> {
        let Self { health, placement, .. } = *self;
        let is_fit =
            |id: &NodeId| votes(placement, *id) || chosen.contains(id) && health.answers(*id);
        let mut fit: Vec<_> = placement.nodes(|it| it == Phase::Ready).filter(is_fit).collect();
        let arrived = fit.iter().filter(|id| chosen.contains(id)).count();
        fit.sort_by_key(|id| {
            let (goes, learns) = (!chosen.contains(id), !placement.voters.contains(id));
            (goes, health.dead.contains(id), learns, !health.answers(*id))
        });
        fit.truncate(odd(chosen.len()).min(odd(arrived).max(placement.voters.len())));
        let voters = fit.into_iter().collect();
        if health.has_majority(&voters) { voters } else { placement.voters.clone() }
    }

    fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.placement.nodes(|phase| phase <= Phase::Ready)
    }

    fn holds(&self, node: NodeId) -> bool {
        self.holders().any(|id| id == node)
    }

    /// Whether the node has room for this group, beside those that it is about to take.
    fn can_take(&self, node: NodeId) -> bool {
        let coming = self.topology.replicas_of(node).filter(|(_, it)| it.phase < Phase::Ready);
        let groups = coming.map(|(gid, _)| gid).chain([self.group]);
        let bytes: u64 = groups.filter_map(|gid| self.health.bytes.get(&gid)).sum();
        self.placement.phase(node).is_none()
            && self.health.room.get(&node).is_some_and(|room| *room / ROOM_FACTOR > bytes)
    }

    /// In how many other data groups the node votes, or is about to.
    fn load(&self, node: NodeId) -> usize {
        let counts = |(gid, placement): &(&GroupId, &Placement)| {
            let comes = placement.phase(node).is_some_and(|phase| phase < Phase::Ready);
            ![GroupId::META, self.group].contains(gid)
                && (comes || placement.voters.contains(&node))
        };
        self.topology.groups.iter().filter(counts).count()
    }
}

/// The largest odd number up to `count`.
fn odd(count: usize) -> usize {
    count.saturating_sub(1) | 1
}
