//! Plan: everything a seed decides before the first process starts.

use std::time::Duration;

use oracle::{Outcome, Plan as Goal};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::faults::Kind;

/// Nodes of every cluster, between two faults.
pub const NODES: usize = 5;
/// The number of one more node, which joins for a while.
pub const GUEST: usize = NODES;
/// Places for nodes.
pub const HOSTS: usize = NODES + 1;

/// By how many seconds a slow clock is behind: longer than requests are remembered that
/// have no `Idempotency-Key`.
const SLOW: std::ops::Range<i64> = 120..86_400;

/// Operations per second below which a run says too little.
const OPS_PER_SECOND: u64 = 334;

/// What a fault costs besides its own duration: processes that start, leaders that
/// are found. On the careful side, so that a plan fits into its time.
const OVERHEAD: Duration = Duration::from_secs(3);

/// The same for a change of nodes, which moves replicas there and back.
const CHANGE_OVERHEAD: Duration = Duration::from_secs(5);
/// Added to the time of [`Kind::Distance`]: nodes take so long to measure a longer round trip.
const MEASURING: Duration = Duration::from_secs(5);
/// Every change of nodes and [`Kind::Distance`] are among the first so many faults, which always
/// fit into 300 s.
const CHANGES_WITHIN: usize = 22;

/// A run that is shorter need not show outcomes besides the ordinary one.
const OUTCOMES_FROM: Duration = Duration::from_secs(60);

/// What a seed decides.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// How long clients write, at least.
    pub run: Duration,
    /// What nodes are told.
    pub settings: Settings,
    /// What clients do.
    pub load: Load,
    /// How many clients.
    pub clients: usize,
    /// What breaks, one after the other.
    pub faults: Vec<Planned>,
    /// Whose clock is slow all the time; nobody's where nodes have no clocks of their own.
    pub slow: Option<Slow>,
}

/// A node whose clock is slow from the founding on: the time of the groups that it leads is
/// its time, until it dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slow {
    /// Its number.
    pub node: usize,
    /// By how much.
    pub seconds: i64,
}

/// What nodes are told.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Data groups at the founding.
    pub groups: u32,
    /// Replicas of each group.
    pub replicas: usize,
    /// A group takes a snapshot after this much log.
    pub snapshot_log_bytes: u64,
    /// Entries kept behind a snapshot.
    pub log_keep_entries: u64,
}

/// What is asked of clients.
#[derive(Clone, Debug)]
pub struct Load {
    /// Rows that are written at one time.
    pub keys: usize,
    /// A row is left for a new one after this many requests.
    pub key_requests: u64,
    /// The longest a client waits between requests.
    pub pause: Duration,
    /// The longest a client gives a node.
    pub timeout: Duration,
}

/// A fault in its place.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// What breaks.
    pub kind: Kind,
    /// What makes it harder: for a change of nodes, what happens to a leader in its middle.
    pub beside: Option<Kind>,
    /// When the fault before it should be over.
    pub due: Duration,
    /// How long nothing breaks before.
    pub calm: Duration,
    /// How long it is at work.
    pub hold: Duration,
    /// Decides whom it hits, and how.
    pub seed: u64,
}

impl Plan {
    /// What `seed` decides for a run of some length, of the faults in `kinds`.
    #[must_use]
    pub fn new(seed: u64, run: Duration, kinds: &[Kind], replicas: usize) -> Self {
        let mut dice = SmallRng::seed_from_u64(seed);
        let ms = Duration::from_millis;
        let settings = Settings {
            groups: dice.random_range(2..=4),
            replicas,
            snapshot_log_bytes: 1 << dice.random_range(17..=20),
            log_keep_entries: dice.random_range(0..=1_000),
        };
        let load = Load {
            keys: dice.random_range(12..=24),
            key_requests: dice.random_range(300..=1_000),
            pause: ms(dice.random_range(2..=20)),
            timeout: ms(dice.random_range(1_000..=6_000)),
        };
        let clients = dice.random_range(24..=48);
        let faults = faults(&mut dice, run, kinds);
        let slow = Slow { node: dice.random_range(0..NODES), seconds: dice.random_range(SLOW) };
        let slow = Some(slow).filter(|_| kinds.contains(&Kind::Clock) && dice.random());
        Self { seed, run, settings, load, clients, faults, slow }
    }

    /// What a run must reach to count: every fault, and operations meanwhile.
    #[must_use]
    pub fn goal(&self) -> Goal {
        let outcomes = match self.run >= OUTCOMES_FROM {
            true => vec![Outcome::Ok, Outcome::Fail, Outcome::Unknown],
            false => vec![Outcome::Ok],
        };
        let kinds = self.faults.iter().map(|planned| planned.kind.name());
        Goal::asking(self.run.as_secs() * OPS_PER_SECOND, outcomes, kinds)
    }
}

/// Every kind once in an order of its own, then again, as long as there is time.
fn faults(dice: &mut SmallRng, run: Duration, kinds: &[Kind]) -> Vec<Planned> {
    let mut planned = Vec::new();
    let mut left = run;
    let companions: Vec<_> = kinds.iter().copied().filter(|kind| kind.is_companion()).collect();
    let mut upsets = [Kind::KillLeader, Kind::PauseLeader];
    upsets.shuffle(dice);
    let mut upsets = upsets.into_iter().cycle();
    loop {
        let before = planned.len();
        for kind in deck(dice, kinds) {
            let mut ms = |from, to| Duration::from_millis(dice.random_range(from..to));
            let (calm, hold) = (ms(500, 3_000), ms(1_500, 5_000));
            let hold = if kind == Kind::Distance { hold + MEASURING } else { hold };
            let overhead = if kind.is_change() { CHANGE_OVERHEAD } else { OVERHEAD };
            let Some(rest) = left.checked_sub(calm + hold + overhead) else { continue };
            let due = run - left;
            left = rest;
            let beside = match dice.random_range(0..3) {
                _ if kind.is_change() => upsets.next(),
                0 => companions.choose(dice).copied().filter(|beside| *beside != kind),
                _ => None,
            };
            planned.push(Planned { kind, beside, due, calm, hold, seed: dice.random() });
        }
        if kinds.is_empty() || planned.len() < before + kinds.len() {
            return planned;
        }
    }
}

/// The kinds in an order of chance, with the changes of nodes and the distance early.
fn deck(dice: &mut SmallRng, kinds: &[Kind]) -> Vec<Kind> {
    let mut deck = kinds.to_vec();
    deck.shuffle(dice);
    deck.sort_by_key(|kind| !kind.is_change() && *kind != Kind::Distance);
    let (early, _) = deck.split_at_mut(CHANGES_WITHIN.min(kinds.len()));
    early.shuffle(dice);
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
            let upsets: BTreeSet<_> = changes.iter().map(|planned| planned.beside).collect();
            assert_eq!(upsets, [Some(Kind::KillLeader), Some(Kind::PauseLeader)].into(), "{seed}");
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
