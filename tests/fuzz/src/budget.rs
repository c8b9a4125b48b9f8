//! The duration and random seed of a fuzz run.
//!
//! `RDB_FUZZ_SECONDS` sets the duration of a long run, and `RDB_FUZZ_SEED` reproduces a run.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The number of random inputs in a default run, which takes milliseconds for most targets.
pub const INPUTS_PLAIN: u64 = 3_000;

/// The fixed seed of a default run, so that CI tests the same inputs every time.
const SEED_PLAIN: u64 = 1;

/// The number of inputs between two clock reads.
const STRIDE: u64 = 256;

/// Tracks how much of a run is left.
#[derive(Clone, Debug)]
pub struct Budget {
    seconds: Option<u64>,
    start: Instant,
    done: u64,
    /// The seed that determines all inputs of the run.
    pub seed: u64,
}

impl Budget {
    /// Reads the budget from the environment.
    pub fn from_environment() -> Self {
        let number = |name: &str| {
            let text = std::env::var(name).ok()?;
            Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
        };
        let seconds = number("RDB_FUZZ_SECONDS");
        let fresh = || if seconds.is_some() { RandomState::new().hash_one(0) } else { SEED_PLAIN };
        let seed = number("RDB_FUZZ_SEED").unwrap_or_else(fresh);
        Self { seconds, start: Instant::now(), done: 0, seed }
    }

    /// Returns whether to try another input, and counts it if so.
    pub fn take(&mut self) -> bool {
        let more = match self.seconds {
            None => self.done < INPUTS_PLAIN,
            Some(seconds) => {
                !self.done.is_multiple_of(STRIDE) || self.elapsed() < Duration::from_secs(seconds)
            }
        };
        self.done += u64::from(more);
        more
    }

    /// Inputs taken so far.
    pub fn done(&self) -> u64 {
        self.done
    }

    /// Time since the run began.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Whether this is a timed run, which prints a report at the end.
    pub fn is_long(&self) -> bool {
        self.seconds.is_some()
    }
}
