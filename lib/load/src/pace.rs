//! Schedules calls in a closed or an open loop.

use std::ops::Range;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand_distr::Exp1;
use tokio::sync::Semaphore;

/// The shortest and the longest sleep of the thread that releases calls. The first bounds its CPU
/// time, and the second how late it notices a stop. tokio's timers have a resolution of 1 ms, which
/// is too coarse for this.
const SLEEP_MIN: Duration = Duration::from_micros(100);
const SLEEP_MAX: Duration = Duration::from_millis(10);

/// When clients start their calls.
#[derive(Clone, Debug, PartialEq)]
pub enum Pace {
    /// Closed loop: each client waits for its response, then for a random think time.
    Closed {
        /// The range of think times. If it is empty, clients do not pause.
        think: Range<Duration>,
    },
    /// Open loop: calls become due at a fixed rate, whether or not earlier ones have completed.
    /// Any idle client takes the next one.
    Open {
        /// Calls per second.
        rate: f64,
    },
    /// Open loop with random intervals, as from many independent users. Unlike calls at a fixed
    /// interval, these overlap even at a low rate.
    Poisson {
        /// Calls per second, on average.
        rate: f64,
    },
}

impl Pace {
    /// A closed loop without think time.
    pub fn at_once() -> Self {
        Self::Closed { think: Duration::ZERO..Duration::ZERO }
    }
}

/// The times at which the calls of an open loop are due. A clone yields the same times.
#[derive(Clone, Debug)]
pub(crate) struct Arrivals {
    start: Instant,
    rate: f64,
    /// The time of the next call, in mean intervals since the start.
    intervals: f64,
    /// Draws the intervals, unless they are fixed.
    rng: Option<SmallRng>,
}

impl Arrivals {
    /// Returns `None` for a closed loop.
    pub(crate) fn new(pace: &Pace, start: Instant, rng: SmallRng) -> Option<Self> {
        let (rate, rng) = match *pace {
            Pace::Closed { .. } => return None,
            Pace::Open { rate } => (rate, None),
            Pace::Poisson { rate } => (rate, Some(rng)),
        };
        Some(Self { start, rate, intervals: 0.0, rng })
    }
}

impl Iterator for Arrivals {
    type Item = Instant;

    fn next(&mut self) -> Option<Instant> {
        let offset = Duration::try_from_secs_f64(self.intervals / self.rate).ok()?;
        self.intervals += self.rng.as_mut().map_or(1.0, |rng| rng.sample::<f64, _>(Exp1));
        self.start.checked_add(offset)
    }
}

/// Hands out calls when they are due.
#[derive(Debug)]
pub(crate) struct Schedule {
    due: Semaphore,
    /// The calls that no client has taken yet. Locked to take one.
    untaken: Mutex<Arrivals>,
}

impl Schedule {
    /// Hands out calls until `ends` or until `is_over`.
    pub(crate) fn begin(
        arrivals: Arrivals,
        ends: Instant,
        is_over: impl Fn() -> bool + Send + 'static,
    ) -> Arc<Self> {
        let schedule =
            Arc::new(Self { due: Semaphore::new(0), untaken: Mutex::new(arrivals.clone()) });
        let released = Arc::clone(&schedule);
        thread::spawn(move || {
            let mut arrivals = arrivals.take_while(|due| *due < ends).peekable();
            loop {
                let now = Instant::now();
                while arrivals.next_if(|due| *due <= now).is_some() {
                    released.due.add_permits(1);
                }
                if now >= ends || is_over() {
                    released.due.close();
                    return;
                }
                let wait = arrivals.peek().unwrap_or(&ends).duration_since(Instant::now());
                thread::sleep(wait.clamp(SLEEP_MIN, SLEEP_MAX));
            }
        });
        schedule
    }

    /// Waits for the next call, and returns when it was due. Returns `None` once the run is over.
    pub(crate) async fn next(&self) -> Option<Instant> {
        self.due.acquire().await.ok()?.forget();
        self.untaken.lock().next()
    }

    /// How many calls are due but not taken by a client.
    pub(crate) fn left(&self) -> u64 {
        self.due.available_permits() as u64
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn poisson_arrivals_keep_the_rate_and_a_clone_repeats_them() {
        let (start, pace) = (Instant::now(), Pace::Poisson { rate: 1_000.0 });
        let arrivals = Arrivals::new(&pace, start, SmallRng::seed_from_u64(1)).unwrap();
        let ends = start + Duration::from_secs(10);
        let times = Vec::from_iter(arrivals.clone().take_while(|due| *due < ends));
        assert!((9_500..10_500).contains(&times.len()), "{}", times.len());
        // A tenth of exponential intervals is shorter than a tenth of their mean.
        let short = times.windows(2).filter(|it| it[1] - it[0] < Duration::from_micros(100));
        assert!((800..1_100).contains(&short.count()));
        assert!(arrivals.take(times.len()).eq(times));
    }
}
