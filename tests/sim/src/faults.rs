//! Plans which faults happen, when, and for how long.
//!
//! Faults run one after the other in each of three lanes: one for links and two for nodes. A node
//! has at most one fault at a time, so every fault ends as planned and the run can be required to
//! meet its plan. The loss of a zone replaces the faults that it would overlap with.

use std::ops::Range;
use std::time::Duration;

use api::GroupId;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use wal::store::Failure;

use crate::revocable_log::REVOCABLE_MAX;

/// How often a fault is redrawn if its nodes already have another fault.
const THROWS_MAX: usize = 20;

/// How long a node gets no new fault after one has ended, so that it can restart.
pub const RECOVERY_TIME: Duration = Duration::from_secs(1);

/// How long a cluster gets to elect leaders and to replicate the writes that some disks dropped.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);

/// How far a wall clock is off at most, milliseconds: two hours.
const SKEW_MS_MAX: i64 = 7_200_000;

/// A temporary fault.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// These nodes die and come back at its end.
    Kill(Vec<usize>),
    /// These nodes lose their power and come back at its end.
    PowerLoss(Vec<usize>),
    /// These nodes, which are all, lose their power. The disks of a minority drop up to this many
    /// synced batches of their logs. A leader comes back at its end, and the others before.
    LostWrites(Vec<usize>, usize),
    /// This node shuts down gracefully, and restarts when the fault ends.
    Stop(usize),
    /// Nothing passes between the two sides. A node on neither side reaches both.
    Partition(Vec<usize>, Vec<usize>),
    /// Nothing passes from the first to the others; the other way it does.
    OneWay(usize, Vec<usize>),
    /// Messages between the first node and the others are held until the fault ends.
    Hold(usize, Vec<usize>),
    /// Nothing passes between the node and any client.
    CutOff(usize),
    /// Each message breaks its connection with this probability.
    Loss(f64),
    /// Messages take up to this long.
    Delay(Duration),
    /// The node's log takes this long to sync.
    SlowDisk(usize, Duration),
    /// The node starts again, and this batch of its log fails.
    BrokenLog(usize, u64, Failure),
    /// The node starts again, and this write of its states fails.
    BrokenState(usize, u64, Failure),
    /// The node's free disk space falls below the reserve.
    FullDisk(usize),
    /// The node's disk has no free space at all, which is below the floor.
    DiskEnd(usize),
    /// The node dies, and comes back with a garbled state of this group, if it has one.
    Damage(usize, GroupId),
    /// The node's wall clock jumps, by milliseconds.
    Clock(usize, i64),
    /// All nodes of one zone are killed, lose their power, or are partitioned from the others.
    ZoneLoss(Box<Fault>),
}

/// A fault and when it is active, measured from the start of the run.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// The fault.
    pub fault: Fault,
    /// The start time.
    pub begin: Duration,
    /// The end time.
    pub end: Duration,
}

/// What the losses of a zone are called in histories.
pub const ZONE_LOSSES: [&str; 3] = ["zone-kill", "zone-power-loss", "zone-partition"];

/// What the other faults are called in histories.
pub const KINDS: [&str; 29] = [
    "kill",
    "kill-all",
    "power-loss",
    "power-loss-all",
    "lost-writes",
    "stop",
    "partition",
    "bridge",
    "one-way",
    "hold",
    "cut-off",
    "loss",
    "delay",
    "slow-disk",
    "broken-log",
    "broken-state",
    "full-disk",
    "disk-end",
    "damage",
    "clock",
    "lasting",
    "join",
    "drain",
    "remove",
    "remove-dead",
    "wipe",
    "leader-zone",
    "auto-groups",
    "dedicated-group",
];

impl Fault {
    /// What it is called in histories.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Kill(nodes) if nodes.len() > 2 => "kill-all",
            Self::Kill(_) => "kill",
            Self::PowerLoss(nodes) if nodes.len() > 2 => "power-loss-all",
            Self::PowerLoss(_) => "power-loss",
            Self::LostWrites(..) => "lost-writes",
            Self::Stop(_) => "stop",
            Self::Partition(one, other) if one.len() == other.len() => "bridge",
            Self::Partition(..) => "partition",
            Self::OneWay(..) => "one-way",
            Self::Hold(..) => "hold",
            Self::CutOff(_) => "cut-off",
            Self::Loss(_) => "loss",
            Self::Delay(_) => "delay",
            Self::SlowDisk(..) => "slow-disk",
            Self::BrokenLog(..) => "broken-log",
            Self::BrokenState(..) => "broken-state",
            Self::FullDisk(_) => "full-disk",
            Self::DiskEnd(_) => "disk-end",
            Self::Damage(..) => "damage",
            Self::Clock(..) => "clock",
            Self::ZoneLoss(fault) => match **fault {
                Self::Kill(_) => "zone-kill",
                Self::PowerLoss(_) => "zone-power-loss",
                _ => "zone-partition",
            },
        }
    }

    /// Whether the fault always takes effect. A disk failure does not, because the node may never
    /// reach the chosen write, or have none to drop.
    pub fn is_certain(&self) -> bool {
        !matches!(self, Self::BrokenLog(..) | Self::BrokenState(..) | Self::LostWrites(..))
    }

    /// The nodes that must have no other fault at the same time.
    pub fn nodes(&self) -> &[usize] {
        match self {
            Self::Kill(nodes) | Self::PowerLoss(nodes) | Self::LostWrites(nodes, _) => nodes,
            Self::ZoneLoss(fault) => fault.nodes(),
            Self::Stop(node)
            | Self::SlowDisk(node, _)
            | Self::BrokenLog(node, ..)
            | Self::BrokenState(node, ..)
            | Self::FullDisk(node)
            | Self::DiskEnd(node)
            | Self::Damage(node, _)
            | Self::Clock(node, _) => std::slice::from_ref(node),
            Self::Partition(..)
            | Self::OneWay(..)
            | Self::Hold(..)
            | Self::CutOff(_)
            | Self::Loss(_)
            | Self::Delay(_) => &[],
        }
    }
}

/// Plans random faults within `span`, sorted by start time.
pub fn plan(rng: &mut SmallRng, nodes: usize, span: Range<Duration>) -> Vec<Planned> {
    let third = (span.end.saturating_sub(span.start)) / 3;
    let later = span.start + third..span.end;
    let mut planned = Vec::new();
    lane(rng, span.clone(), &mut planned, |rng| of_links(rng, nodes));
    lane(rng, span, &mut planned, |rng| of_nodes(rng, nodes));
    lane(rng, later, &mut planned, |rng| of_nodes(rng, nodes));
    planned.sort_by_key(|fault| fault.begin);
    planned
}

/// Adds the loss of the zone of `node` within `span`, and removes the faults that conflict with it.
/// `zones` has the zone of each node.
pub fn add_zone_loss(
    rng: &mut SmallRng,
    zones: &[&str],
    node: usize,
    span: Range<Duration>,
    planned: &mut Vec<Planned>,
) {
    let (lost, others) = (0..zones.len()).partition(|n| zones.get(*n) == zones.get(node));
    let fault = match rng.random_range(0..3) {
        0 => Fault::Kill(lost),
        1 => Fault::PowerLoss(lost),
        _ => Fault::Partition(lost, others),
    };
    // Often longer than a short `replace_after`.
    let length = between(rng, 1_000, 5_000).min(span.end - span.start);
    let begin = rng.random_range(span.start..=span.end - length);
    let end = begin + length;
    planned.retain(|other| {
        // The end of one link fault would heal a part of the other.
        let both_on_links = fault.nodes().is_empty() && other.fault.nodes().is_empty();
        let overlaps = other.begin <= end && begin <= other.end;
        !(both_on_links && overlaps)
            && are_free(fault.nodes(), begin..end, std::slice::from_ref(other))
    });
    planned.push(Planned { fault: Fault::ZoneLoss(Box::new(fault)), begin, end });
    planned.sort_by_key(|fault| fault.begin);
}

/// Adds a power loss that drops synced writes within `span`, and removes the faults around it. They
/// could silence the last holder of a write for longer than the others wait, and such a loss is not
/// always noticed.
pub fn add_lost_writes(
    rng: &mut SmallRng,
    nodes: usize,
    span: Range<Duration>,
    planned: &mut Vec<Planned>,
) {
    let length = between(rng, 1_000, 3_000).min(span.end - span.start);
    let begin = rng.random_range(span.start..=span.end - length);
    let end = begin + length;
    planned
        .retain(|other| other.end + RECOVERY_TIME <= begin || end + CATCH_UP_TIME <= other.begin);

    let fault = Fault::LostWrites((0..nodes).collect(), rng.random_range(1..=REVOCABLE_MAX));
    planned.push(Planned { fault, begin, end });
    planned.sort_by_key(|fault| fault.begin);
}

/// Fills half of the full disks completely, and adds damage to the first crash of a single node.
/// More damage could destroy the last copy of a group.
pub fn worsen_disks(rng: &mut SmallRng, groups: u32, planned: &mut [Planned]) {
    let mut group_to_damage = Some(GroupId(rng.random_range(0..=groups)));
    for Planned { fault, .. } in planned {
        let &[node] = fault.nodes() else { continue };
        match fault {
            Fault::FullDisk(_) if rng.random() => *fault = Fault::DiskEnd(node),
            Fault::Kill(_) | Fault::PowerLoss(_) => {
                if let Some(gid) = group_to_damage.take() {
                    *fault = Fault::Damage(node, gid);
                }
            }
            _ => {}
        }
    }
}

/// Returns each node's constant wall clock skew. Up to `most` clocks are slow. A group that such a
/// node leads has a wrong time from the bootstrap until the node crashes.
pub fn skews(rng: &mut SmallRng, nodes: usize, most: usize) -> Vec<i64> {
    let mut slow = shuffled(rng, nodes);
    slow.truncate(rng.random_range(0..=most));
    let mut skew = |n| if slow.contains(&n) { rng.random_range(-SKEW_MS_MAX..0) } else { 0 };
    (0..nodes).map(&mut skew).collect()
}

fn lane(
    rng: &mut SmallRng,
    span: Range<Duration>,
    planned: &mut Vec<Planned>,
    choose: impl Fn(&mut SmallRng) -> Fault,
) {
    let mut cursor = span.start;
    loop {
        let begin = cursor + between(rng, 200, 2_000);
        let end = begin + between(rng, 300, 3_000);
        if end >= span.end {
            return;
        }
        let mut thrown = (0..THROWS_MAX).map(|_| choose(rng));
        if let Some(fault) = thrown.find(|fault| are_free(fault.nodes(), begin..end, planned)) {
            planned.push(Planned { fault, begin, end });
        }
        cursor = end;
    }
}

fn are_free(nodes: &[usize], span: Range<Duration>, planned: &[Planned]) -> bool {
    let meets = |other: &&Planned| {
        other.begin < span.end + RECOVERY_TIME && span.start < other.end + RECOVERY_TIME
    };
    let mut others = planned.iter().filter(meets).flat_map(|other| other.fault.nodes());
    !others.any(|node| nodes.contains(node))
}

fn between(rng: &mut SmallRng, from_ms: u64, to_ms: u64) -> Duration {
    Duration::from_millis(rng.random_range(from_ms..to_ms))
}

/// Returns the node numbers in random order.
pub fn shuffled(rng: &mut SmallRng, nodes: usize) -> Vec<usize> {
    let mut node_order: Vec<usize> = (0..nodes).collect();
    node_order.shuffle(rng);
    node_order
}

fn of_links(rng: &mut SmallRng, nodes: usize) -> Fault {
    let mut some = shuffled(rng, nodes);
    let few = rng.random_range(1..=2);
    let mut rest = some.split_off(few);
    let one = some.first().copied().unwrap_or_default();
    match rng.random_range(0..100) {
        0..35 => Fault::Partition(some, rest),
        35..47 => {
            rest.truncate(few);
            Fault::Partition(some, rest)
        }
        47..62 => {
            rest.truncate(rng.random_range(1..nodes));
            Fault::OneWay(one, rest)
        }
        62..77 => {
            rest.truncate(rng.random_range(1..nodes));
            Fault::Hold(one, rest)
        }
        77..83 => Fault::CutOff(one),
        83..90 => Fault::Loss(*[0.001, 0.01, 0.05].choose(rng).unwrap_or(&0.01)),
        _ => Fault::Delay(between(rng, 20, 300)),
    }
}

fn of_nodes(rng: &mut SmallRng, nodes: usize) -> Fault {
    let node_order = shuffled(rng, nodes);
    let one = node_order.first().copied().unwrap_or_default();
    let few = node_order.iter().copied().take(rng.random_range(1..=2)).collect();
    let failure = if rng.random() { Failure::Lost } else { Failure::Kept };
    match rng.random_range(0..100) {
        0..22 => Fault::Kill(few),
        22..27 => Fault::Kill(node_order),
        27..40 => Fault::PowerLoss(few),
        40..45 => Fault::PowerLoss(node_order),
        45..53 => Fault::Stop(one),
        53..65 => Fault::SlowDisk(one, between(rng, 50, 1_500)),
        65..75 => Fault::BrokenLog(one, rng.random_range(1..100), failure),
        75..85 => Fault::BrokenState(one, rng.random_range(1..100), failure),
        85..92 => Fault::FullDisk(one),
        _ => Fault::Clock(one, rng.random_range(-SKEW_MS_MAX..SKEW_MS_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_node_has_one_fault_at_a_time() {
        for seed in 0..200 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let mut planned = plan(&mut rng, 5, Duration::ZERO..Duration::from_secs(60));
            assert!(planned.len() > 20, "{} faults", planned.len());
            while let Some(last) = planned.pop() {
                let free = are_free(last.fault.nodes(), last.begin..last.end, &planned);
                assert!(free, "{last:?} overlaps another fault");
            }
        }
    }
}
