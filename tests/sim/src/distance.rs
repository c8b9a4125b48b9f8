//! Constant latency between some or all nodes, for a whole run.

use std::time::Duration;

use raft::Timers;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The longest round trip that the default settings are for.
pub const DEFAULTS_UP_TO: Duration = Duration::from_millis(150);

/// Which nodes are far from all others, and how far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Distance {
    /// Nodes with a lower number are distant.
    pub nodes: usize,
    /// The round trip between a distant node and any other.
    pub round_trip: Duration,
}

impl Distance {
    /// All nodes are near each other.
    pub const NONE: Self = Self { nodes: 0, round_trip: Duration::ZERO };

    /// Returns the timers that the manual recommends for this distance.
    pub fn timers(self) -> Timers {
        let ms = Duration::from_millis;
        let election_min =
            if self.round_trip <= DEFAULTS_UP_TO { ms(400) } else { 3 * self.round_trip };
        Timers { heartbeat: ms(100), election_min, election_max: 2 * election_min }
    }

    /// Delays every fourth proposal of this thread's leaders by up to a tenth of the round trip, so
    /// that overlapping batches overtake each other.
    pub fn preempt_proposals(self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0xde1a);
        failpoints::preemption::set_delays(move || match rng.random_ratio(1, 4) {
            true => self.round_trip * rng.random_range(1..=10) / 100,
            false => Duration::ZERO,
        });
    }
}
