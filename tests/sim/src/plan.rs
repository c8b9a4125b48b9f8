//! Derives the setup of a run from its seed, before the first tick.

use std::time::Duration;

use api::cluster;
use raft::Timers;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::changes::{self, Change};
use crate::client::Load;
use crate::distance::{DEFAULTS_UP_TO, Distance};
use crate::faults::{self, Fault, Planned};
use crate::node::{MAP_BYTES, Settings};

/// The number of initial members in a random run.
pub const NODES: usize = 5;
/// The nodes change in the runs of seeds that are multiples of this.
const CHANGING_SEED_STEP: u64 = 4;
/// The groups change in those that are multiples of this.
const RESHARDING_SEED_STEP: u64 = 3;
/// Nodes are distant if the seed is one more than a multiple of this.
const DISTANT_SEED_STEP: u64 = 5;
/// The coordination workload runs if the seed divided by the first number leaves the second.
const COORDINATING_SEEDS: (u64, u64) = (7, 4);
/// Nodes have zones if the seed divided by this leaves one of [`ZONED_REMAINDERS`].
const ZONED_SEED_STEP: u64 = 11;
/// Any four consecutive seeds include one of these.
const ZONED_REMAINDERS: [u64; 3] = [1, 4, 8];
/// Bounds are tiny if the seed divided by this leaves an even number.
const TINY_SEED_STEP: u64 = 13;
/// Seeds up to this have no distant nodes, coordination workload, zones, lost writes or tiny
/// bounds: they need many requests to catch the injected bugs.
const NEAR_UP_TO: u64 = 16;
/// One tick of simulated time.
pub const TICK: Duration = Duration::from_millis(1);

/// The time for the cluster to bootstrap before the first fault.
const BOOTSTRAP_TIME: Duration = Duration::from_secs(4);

/// The zones of up to six nodes: three even ones, three uneven ones, four, and two.
const ZONE_LAYOUTS: [[&str; NODES + 1]; 4] = [
    ["a", "b", "c", "a", "b", "c"],
    ["a", "b", "c", "a", "a", "a"],
    ["a", "b", "c", "d", "a", "b"],
    ["a", "b", "a", "b", "a", "b"],
];

/// A run with zones loses one in each period of this length.
const ZONE_LOSS_PERIOD: Duration = Duration::from_secs(8);

/// The minimum number of operations in a random run.
const OPS_MIN: u64 = 100;

/// What a seed decides.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// How long clients write.
    pub run: Duration,
    /// The node settings.
    pub settings: Settings,
    /// What clients do.
    pub load: Load,
    /// How many clients.
    pub clients: usize,
    /// The minimum and maximum message latency.
    pub latency: (Duration, Duration),
    /// Which nodes are far from the others instead.
    pub distance: Distance,
    /// The log sync time of each node. The length is the number of nodes.
    pub syncs: Vec<Duration>,
    /// How many nodes bootstrap the cluster. The others start when they are added.
    pub initial_members: usize,
    /// The number of machines, to which nodes are assigned round-robin.
    pub machines: usize,
    /// The zone of each node. It is empty in a run without zones.
    pub zones: Vec<&'static str>,
    /// Which nodes and groups come and go.
    pub changes: Vec<Change>,
    /// The faults to inject.
    pub faults: Vec<Planned>,
    /// By how many milliseconds each node's wall clock is off all the time.
    pub skews_ms: Vec<i64>,
    /// The minimum number of operations for the run to count.
    pub ops_min: u64,
    /// Whether the run also has the coordination workload, and takes backups.
    pub coordinates: bool,
    /// Whether tables, queues and pages are so small that the run fills them.
    pub has_tiny_bounds: bool,
}

impl Plan {
    /// What `seed` decides for a run of `ticks`.
    pub fn new(seed: u64, ticks: u32) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let run = TICK * ticks;
        let heartbeat = ms(rng.random_range(40..=100));
        let election = rng.random_range(250..=400);
        let settings = Settings {
            groups: rng.random_range(1..=3),
            cluster: cluster::Settings::default(),
            timers: Timers {
                heartbeat,
                election_min: ms(election),
                election_max: ms(election * 2),
            },
            snapshot_log_bytes: 1 << rng.random_range(11..=17),
            snapshot_log_bytes_max: MAP_BYTES as u64 / 4,
            log_keep_entries: rng.random_range(0..=100),
            disk_reserve_bytes: 1 << 20,
            disk_floor_bytes: 32 << 10,
        };
        let load = Load {
            keys: rng.random_range(2..=8),
            key_requests: rng.random_range(100..=400),
            pause: ms(rng.random_range(1..=40)),
            timeout: ms(rng.random_range(500..=3_000)),
        };
        let least = Duration::from_micros(rng.random_range(50..=1_000));
        let mut plan = Self {
            initial_members: NODES,
            // Each node has its own, because each may lose its power alone.
            machines: usize::MAX,
            zones: Vec::new(),
            changes: Vec::new(),
            seed,
            run,
            settings,
            load,
            clients: rng.random_range(3..=8),
            latency: (least, least + ms(rng.random_range(1..=10))),
            distance: Distance::NONE,
            syncs: (0..NODES).map(|_| ms(rng.random_range(0..=8))).collect(),
            faults: faults::plan(&mut rng, NODES, BOOTSTRAP_TIME.min(run)..run),
            skews_ms: faults::skews(&mut rng, NODES, 2),
            ops_min: OPS_MIN,
            has_tiny_bounds: seed > NEAR_UP_TO && (seed % TINY_SEED_STEP).is_multiple_of(2),
            coordinates: seed > NEAR_UP_TO && seed % COORDINATING_SEEDS.0 == COORDINATING_SEEDS.1,
        };
        if seed.is_multiple_of(CHANGING_SEED_STEP) && run > BOOTSTRAP_TIME {
            plan.add_changes(&mut rng);
        }
        if seed.is_multiple_of(RESHARDING_SEED_STEP) && run > BOOTSTRAP_TIME {
            plan.changes.extend(changes::plan_groups(&mut rng, BOOTSTRAP_TIME..run));
        }
        if seed > NEAR_UP_TO && seed % DISTANT_SEED_STEP == 1 {
            plan.add_distance(&mut rng);
        }
        let is_zoned = seed > NEAR_UP_TO && ZONED_REMAINDERS.contains(&(seed % ZONED_SEED_STEP));
        if is_zoned && run > BOOTSTRAP_TIME {
            // A stream of its own, so that these choices and the others do not affect each other.
            plan.add_zones(&mut SmallRng::seed_from_u64(seed ^ 0x20e5));
        }
        // A wiped or lost node would be a second fault in a group of three.
        let keeps_nodes = !is_zoned && !seed.is_multiple_of(CHANGING_SEED_STEP);
        if seed > NEAR_UP_TO && keeps_nodes && run > BOOTSTRAP_TIME {
            let mut rng = SmallRng::seed_from_u64(seed ^ 0x1057);
            faults::add_lost_writes(&mut rng, NODES, BOOTSTRAP_TIME..run, &mut plan.faults);
        }
        if plan.coordinates {
            plan.adapt_to_coordination();
        }
        faults::worsen_disks(&mut rng, plan.settings.groups, &mut plan.faults);
        plan
    }

    fn adapt_to_coordination(&mut self) {
        // Shards need a group to move to. Fewer clients make up for the workload's CPU time.
        self.settings.groups = self.settings.groups.max(2);
        self.clients = 2;
        self.ops_min /= 2;
        if self.seed.is_multiple_of(2) {
            self.keep_most_clocks_right();
        }
    }

    /// Leaves a wrong clock to one node only, so that the times of TTLs can be checked.
    fn keep_most_clocks_right(&mut self) {
        let jumping = |it: &Planned| if let Fault::Clock(n, _) = it.fault { Some(n) } else { None };
        let wrong = self.faults.iter().find_map(jumping).unwrap_or_default();
        self.faults.retain(|planned| jumping(planned).is_none_or(|n| n == wrong));
        for (_, skew_ms) in self.skews_ms.iter_mut().enumerate().filter(|(n, _)| *n != wrong) {
            *skew_ms = 0;
        }
    }

    /// Whether groups are added and removed. Other moves would then get in the way.
    pub fn reshards(&self) -> bool {
        self.changes.iter().any(|change| change.node.is_none())
    }

    /// One node, two or all are distant, with the default timers.
    fn add_distance(&mut self, rng: &mut SmallRng) {
        let nodes = if rng.random() { self.syncs.len() } else { rng.random_range(1..=2) };
        // Moves follow each other, so at a long distance they would make the run minutes long.
        let fifths = if self.seed.is_multiple_of(RESHARDING_SEED_STEP) { 2 } else { 5 };
        let round_trip = DEFAULTS_UP_TO * rng.random_range(1..=fifths) / 5;
        self.distance = Distance { nodes, round_trip };
        self.settings.timers = self.distance.timers();
        self.load.timeout += 4 * round_trip;
        // Each client waits for its last response.
        self.ops_min = OPS_MIN / 5;
    }

    /// Switches to three replicas per group, adds a sixth node, and plans node changes.
    fn add_changes(&mut self, rng: &mut SmallRng) {
        // So short that many faults outlast it.
        let replace_after_ms = rng.random_bool(0.5).then(|| rng.random_range(1_000..=3_000));
        self.settings.cluster = cluster::Settings { replicas: Some(3), replace_after_ms };
        self.syncs.push(Duration::from_millis(rng.random_range(0..=8)));
        // Four nodes may be left, and most clocks must be right.
        self.skews_ms = faults::skews(rng, self.syncs.len(), 1);
        self.changes = changes::plan(rng, NODES, BOOTSTRAP_TIME..self.run);
        self.faults = faults::plan(rng, self.syncs.len(), BOOTSTRAP_TIME..self.run);
        self.faults.retain(|planned| {
            let is_away = |n: &usize| self.changes.iter().any(|it| it.keeps_away(*n, planned));
            let nodes = planned.fault.nodes();
            nodes.is_empty() || !nodes.iter().all(is_away)
        });
    }

    /// Puts the nodes into zones, and plans zone losses and changes of the placement settings.
    fn add_zones(&mut self, rng: &mut SmallRng) {
        let nodes = self.syncs.len();
        self.zones = ZONE_LAYOUTS.choose(rng).into_iter().flatten().copied().take(nodes).collect();
        self.zones.shuffle(rng);
        if nodes == NODES {
            // Fewer replicas than nodes, so that the policy has a choice.
            self.settings.cluster.replicas = Some(rng.random_range(3..NODES));
            self.skews_ms = faults::skews(rng, nodes, 1);
        }
        let replace_after_ms = rng.random_bool(0.75).then(|| rng.random_range(1_000..=3_000));
        self.settings.cluster.replace_after_ms = replace_after_ms;

        // The zone of a node that never changes always has an active node.
        let is_steady = |n: &usize| self.changes.iter().all(|change| change.node != Some(*n));
        let steady = Vec::from_iter((0..nodes).filter(is_steady));
        let pick = |rng: &mut SmallRng| *steady.choose(rng).expect("only three nodes change");
        let mut start = BOOTSTRAP_TIME;
        while start + ZONE_LOSS_PERIOD <= self.run {
            let node = pick(rng);
            let span = start..start + ZONE_LOSS_PERIOD - faults::RECOVERY_TIME;
            faults::add_zone_loss(rng, &self.zones, node, span, &mut self.faults);
            start += ZONE_LOSS_PERIOD;
        }

        let span = BOOTSTRAP_TIME..self.run;
        let leaders = [pick(rng), pick(rng)];
        self.changes.extend(changes::plan_leader_zones(rng, leaders, &span));
        // `auto_groups` waits for `replace_after`, and forbids the removal of a group. Its moves
        // would make a run with distant nodes minutes long.
        if replace_after_ms.is_some() && !self.reshards() && self.distance == Distance::NONE {
            self.changes.push(changes::plan_auto_groups(rng, &span));
        }
        if rng.random() {
            self.changes.push(changes::plan_dedicated_group(rng, &span));
        }
    }

    /// What a run must reach to count.
    pub fn goal(&self) -> oracle::Plan {
        let certain = self.faults.iter().filter(|planned| planned.fault.is_certain());
        let kinds = certain.map(|planned| planned.fault.kind());
        let kinds = kinds.chain(self.changes.iter().map(|change| change.kind));
        oracle::Plan::requiring(self.ops_min, [oracle::Outcome::Ok], kinds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_that_found_bugs_without_zones_have_none() {
        for seed in (1..=NEAR_UP_TO).chain([1_907_096_838, 1_842_269_255]) {
            assert!(Plan::new(seed, 30_000).zones.is_empty(), "seed {seed}");
        }
    }

    #[test]
    fn a_run_with_zones_loses_three_whole_zones() {
        let plans = (100..210).map(|seed| Plan::new(seed, 30_000));
        let zoned = Vec::from_iter(plans.filter(|plan| !plan.zones.is_empty()));
        assert_eq!(zoned.len(), 30);
        for plan in zoned {
            let mut losses = 0;
            for planned in &plan.faults {
                let Fault::ZoneLoss(fault) = &planned.fault else { continue };
                let lost =
                    if let Fault::Partition(lost, _) = &**fault { lost } else { fault.nodes() };
                let zone = (0..plan.zones.len()).filter(|n| plan.zones[*n] == plan.zones[lost[0]]);
                assert_eq!(lost, Vec::from_iter(zone), "seed {}", plan.seed);
                losses += 1;
            }
            assert_eq!(losses, 3, "seed {}", plan.seed);
        }
    }
}
