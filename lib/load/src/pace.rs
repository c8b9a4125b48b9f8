//! Schedules calls in a closed or an open loop.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

/// The interval at which calls at a fixed rate are released. tokio's timers have a resolution of
/// 1 ms, so a dedicated thread releases them.
const RELEASE_INTERVAL: Duration = Duration::from_micros(200);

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
}

impl Pace {
    /// A closed loop without think time.
    #[must_use]
    pub fn at_once() -> Self {
        Self::Closed { think: Duration::ZERO..Duration::ZERO }
    }
}

/// Hands out calls when they are due.
#[derive(Debug)]
pub(crate) struct Schedule {
    start: Instant,
    rate: f64,
    due: Semaphore,
    taken: AtomicU64,
}

impl Schedule {
    /// Hands out calls from `start` on, until `ends` or until `is_over`.
    pub(crate) fn begin(
        rate: f64,
        start: Instant,
        ends: Instant,
        is_over: impl Fn() -> bool + Send + 'static,
    ) -> Arc<Self> {
        let schedule =
            Arc::new(Self { start, rate, due: Semaphore::new(0), taken: AtomicU64::new(0) });
        let released = Arc::clone(&schedule);
        thread::spawn(move || {
            let mut given = 0;
            loop {
                let now = Instant::now().min(ends);
                let due = released.due_until(now);
                released.due.add_permits(usize::try_from(due - given).unwrap_or(0));
                given = due;
                if now >= ends || is_over() {
                    released.due.close();
                    return;
                }
                thread::sleep(RELEASE_INTERVAL);
            }
        });
        schedule
    }

    /// Waits for the next call, and returns when it was due. Returns `None` once the run is over.
    #[expect(clippy::cast_precision_loss, reason = "a run makes far fewer than 2^52 calls")]
    pub(crate) async fn next(&self) -> Option<Instant> {
        self.due.acquire().await.ok()?.forget();
        let number = self.taken.fetch_add(1, Ordering::Relaxed);
        Some(self.start + Duration::from_secs_f64(number as f64 / self.rate))
    }

    /// How many calls are due but not taken by a client.
    pub(crate) fn left(&self) -> u64 {
        self.due.available_permits() as u64
    }

    /// How many calls were due before `now`. Call n is due n intervals after the start.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a run makes far fewer than 2^64 calls"
    )]
    fn due_until(&self, now: Instant) -> u64 {
        let intervals = now.saturating_duration_since(self.start).as_secs_f64() * self.rate;
        // A rounding error must not add a call.
        (intervals - 1e-6).ceil().max(0.0) as u64
    }
}
