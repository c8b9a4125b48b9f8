//! Derives the settings, workload and fault schedule of a run from its seed.

use std::path::PathBuf;
use std::time::Duration;

use oracle::{Outcome, Plan as Goal};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::faults::Kind;

/// The number of nodes between faults.
pub const NODES: usize = 5;
/// The index of the guest: an extra node that joins temporarily.
pub const GUEST: usize = NODES;
/// The number of nodes including the guest.
pub const HOSTS: usize = NODES + 1;

/// How many seconds a slow clock lags. This exceeds the deduplication window of requests without an
/// `Idempotency-Key`.
const SLOW: std::ops::Range<i64> = 120..86_400;

/// A run with fewer operations per second is inconclusive.
const OPS_PER_SECOND: u64 = 334;

/// The time that a fault needs beyond its duration, for restarts and elections. The estimate is
/// generous, so that a plan fits into its run.
const OVERHEAD: Duration = Duration::from_secs(3);

/// The overhead of a membership change, which moves replicas away and back.
const CHANGE_OVERHEAD: Duration = Duration::from_secs(5);
/// The overhead of a DNS fault, which waits for a failover, a restart and slow lookups.
const DNS_OVERHEAD: Duration = Duration::from_secs(10);
/// Added to the duration of [`Kind::Distance`], so that nodes can measure the longer round trip.
const MEASURING: Duration = Duration::from_secs(5);
/// All membership changes and [`Kind::Distance`] are scheduled within this many faults, which
/// always fit into 300 s.
const CHANGES_WITHIN: usize = 22;

/// Shorter runs need not produce failed or unknown outcomes.
const OUTCOMES_FROM: Duration = Duration::from_secs(60);

/// The configuration and fault schedule of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// How long clients write, at least.
    pub run: Duration,
    /// The nodes' settings.
    pub settings: Settings,
    /// The workload's parameters.
    pub load: Load,
    /// The number of clients.
    pub clients: usize,
    /// The faults, in order.
    pub faults: Vec<Planned>,
    /// The node with a permanently slow clock, if any. Requires libfaketime.
    pub slow: Option<Slow>,
    /// The `rdb` with which the nodes begin, if the run includes an [upgrade](crate::upgrade).
    pub previous_release: Option<PathBuf>,
}

/// A node whose clock lags from the bootstrap on. The groups that it leads use its time until it
/// crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slow {
    /// The node's index.
    pub node: usize,
    /// How far the clock lags.
    pub seconds: i64,
}

/// The settings of all nodes.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The initial number of data groups.
    pub groups: u32,
    /// Replicas of each group.
    pub replicas: usize,
    /// A group takes a snapshot after this much log.
    pub snapshot_log_bytes: u64,
    /// Entries kept behind a snapshot.
    pub log_keep_entries: u64,
    /// Whether the nodes keep a continuous backup.
    pub archives: bool,
}

/// The parameters of the workload.
#[derive(Clone, Debug)]
pub struct Load {
    /// The number of rows in use at a time.
    pub keys: usize,
    /// A row is replaced by a new one after this many requests.
    pub key_requests: u64,
    /// The longest a client waits between requests.
    pub pause: Duration,
    /// The longest request timeout.
    pub timeout: Duration,
}

/// A scheduled fault.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// The kind of fault.
    pub kind: Kind,
    /// A concurrent fault. For a membership change, it hits a leader midway.
    pub beside: Option<Kind>,
    /// When the previous fault should be over.
    pub due: Duration,
    /// The fault-free time before this fault.
    pub calm: Duration,
    /// How long the fault lasts.
    pub hold: Duration,
    /// The seed for the fault's victims and parameters.
    pub seed: u64,
}

impl Plan {
    /// Creates the plan for a run of length `run`, with faults from `kinds`.
    pub fn new(seed: u64, run: Duration, kinds: &[Kind], replicas: usize) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let settings = Settings {
            groups: rng.random_range(2..=4),
            replicas,
            snapshot_log_bytes: 1 << rng.random_range(17..=20),
            log_keep_entries: rng.random_range(0..=1_000),
            archives: true,
        };
        let load = Load {
            keys: rng.random_range(12..=24),
            key_requests: rng.random_range(300..=1_000),
            pause: ms(rng.random_range(2..=20)),
            timeout: ms(rng.random_range(1_000..=6_000)),
        };
        let clients = rng.random_range(24..=48);
        let faults = faults(&mut rng, run, kinds);
        let slow = Slow { node: rng.random_range(0..NODES), seconds: rng.random_range(SLOW) };
        let slow = Some(slow).filter(|_| kinds.contains(&Kind::Clock) && rng.random());
        Self { seed, run, settings, load, clients, faults, slow, previous_release: None }
    }

    /// Whether the run enables auth, which odd seeds do.
    pub fn has_auth(&self) -> bool {
        !self.seed.is_multiple_of(2)
    }

    /// What a valid run must achieve: every planned fault, and enough operations.
    pub fn goal(&self) -> Goal {
        let outcomes = match self.run >= OUTCOMES_FROM {
            true => vec![Outcome::Ok, Outcome::Fail, Outcome::Unknown],
            false => vec![Outcome::Ok],
        };
        let kinds = self.faults.iter().map(|planned| planned.kind.name());
        Goal::requiring(self.run.as_secs() * OPS_PER_SECOND, outcomes, kinds)
    }
}

/// Schedules every kind once in random order, and repeats while time remains.
fn faults(rng: &mut SmallRng, run: Duration, kinds: &[Kind]) -> Vec<Planned> {
    let mut planned = Vec::new();
    let mut left = run;
    let companions: Vec<_> = kinds.iter().copied().filter(|kind| kind.is_companion()).collect();
    let mut leader_faults = [Kind::KillLeader, Kind::PauseLeader];
    leader_faults.shuffle(rng);
    let mut leader_faults = leader_faults.into_iter().cycle();
    loop {
        let before = planned.len();
        for kind in deck(rng, kinds) {
            let mut ms = |from, to| Duration::from_millis(rng.random_range(from..to));
            let (calm, hold) = (ms(500, 3_000), ms(1_500, 5_000));
            let hold = if kind == Kind::Distance { hold + MEASURING } else { hold };
            let overhead = match kind {
                _ if kind.is_change() => CHANGE_OVERHEAD,
                _ if kind.is_dns() => DNS_OVERHEAD,
                _ => OVERHEAD,
            };
            let Some(rest) = left.checked_sub(calm + hold + overhead) else { continue };
            let due = run - left;
            left = rest;
            let beside = match rng.random_range(0..3) {
                _ if kind.is_change() => leader_faults.next(),
                0 => companions.choose(rng).copied().filter(|beside| *beside != kind),
                _ => None,
            };
            planned.push(Planned { kind, beside, due, calm, hold, seed: rng.random() });
        }
        if kinds.is_empty() || planned.len() < before + kinds.len() {
            return planned;
        }
    }
}

/// Shuffles the kinds, keeping membership changes and [`Kind::Distance`] near the start.
fn deck(rng: &mut SmallRng, kinds: &[Kind]) -> Vec<Kind> {
    let mut deck = kinds.to_vec();
    deck.shuffle(rng);
    deck.sort_by_key(|kind| !kind.is_change() && *kind != Kind::Distance);
    let (early, _) = deck.split_at_mut(CHANGES_WITHIN.min(kinds.len()));
    early.shuffle(rng);
    deck
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn plan(seed: u64, seconds: u64) -> Plan {
        let kinds: Vec<_> = Kind::ALL.iter().map(|(kind, ..)| *kind).collect();
        Plan::new(seed, Duration::from_secs(seconds), &kinds, NODES)
    }

    #[test]
    fn a_seed_decides_the_same_twice_and_another_something_else() {
        assert_eq!(plan(7, 60).faults, plan(7, 60).faults);
        assert_ne!(plan(7, 60).faults, plan(8, 60).faults);
    }

    #[test]
    fn five_minutes_are_twenty_faults_of_ten_kinds_and_a_hundred_thousand_operations() {
        for seed in 0..200 {
            let goal = plan(seed, 300).goal();
            assert!(goal.faults >= 20 && goal.kinds.len() >= 10, "{seed}: {goal:?}");
            assert!(goal.ops >= 100_000);
        }
    }

    #[test]
    fn five_minutes_have_every_change_of_nodes_and_leaders_both_killed_and_frozen_in_them() {
        for seed in 0..200 {
            let mut changes = plan(seed, 300).faults;
            changes.retain(|planned| planned.kind.is_change());
            let kinds: BTreeSet<_> = changes.iter().map(|planned| planned.kind).collect();
            assert_eq!(kinds.len(), 5, "{seed}");
            let leader_faults: BTreeSet<_> = changes.iter().map(|planned| planned.beside).collect();
            assert_eq!(
                leader_faults,
                [Some(Kind::KillLeader), Some(Kind::PauseLeader)].into(),
                "{seed}"
            );
        }
    }

    #[test]
    fn five_minutes_have_a_period_of_constant_latency() {
        for seed in 0..200 {
            assert!(plan(seed, 300).faults.iter().any(|it| it.kind == Kind::Distance), "{seed}");
        }
    }

    #[test]
    fn every_kind_comes_before_any_comes_again() {
        let planned = plan(3, 3_600).faults;
        let first: BTreeSet<_> =
            planned.iter().take(Kind::ALL.len()).map(|planned| planned.kind).collect();
        assert_eq!(first.len(), Kind::ALL.len());
    }
}
