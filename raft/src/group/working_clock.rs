//! A clock that stops while a replica's group does not work. Leases are timed by it.
//!
//! Its node winds it at each tick at which renewals can be served,
//! and it then runs for a short time. So it also stops if the whole process is paused.
//!
//! # Invariants
//!
//! * LEASE-3: between any two readings, the clock advances by no more than real time.

use std::time::Duration;

use tokio::time::Instant;

/// Clients back off during an outage, so they get this fraction of its length to come back.
const GRACE_PARTS: u64 = 4;
const GRACE_MAX: Duration = Duration::from_secs(30);

/// How long after it was wound the clock still shows that the group works: two ticks.
const FRESH_FOR: Duration = Duration::from_millis(400);

/// The time for which a replica has seen its group work.
#[derive(Clone, Debug)]
pub struct WorkingClock {
    wound_at: Instant,
    /// The reading at that moment.
    reading: Duration,
    runs_for: Duration,
    /// The outages that no later one has outlasted, oldest first.
    outages: Vec<Outage>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    /// The reading at which the clock stood.
    at: Duration,
    grace: Duration,
}

impl Default for WorkingClock {
    /// A clock that stands at zero.
    fn default() -> Self {
        let zero = Duration::ZERO;
        Self { wound_at: Instant::now(), reading: zero, runs_for: zero, outages: Vec::new() }
    }
}

impl WorkingClock {
    /// Lets the clock run for `time` from now. If it had stopped, that outage earns a grace period
    /// of at least `grace_min`.
    pub(crate) fn wind(&mut self, time: Duration, grace_min: Duration) {
        let now = Instant::now();
        let gap = now - self.wound_at;
        self.reading += gap.min(self.runs_for);

        if gap > self.runs_for {
            // Whole seconds keep the list short.
            let share = Duration::from_secs(gap.as_secs().div_ceil(GRACE_PARTS));
            let grace = share.min(GRACE_MAX).max(grace_min);
            self.outages.retain(|earlier| earlier.grace > grace);
            self.outages.push(Outage { at: self.reading, grace });
        }
        self.wound_at = now;
        self.runs_for = time.max(FRESH_FOR);
    }

    /// Returns the reading.
    pub fn now(&self) -> Duration {
        self.reading + self.wound_at.elapsed().min(self.runs_for)
    }

    /// Whether the group has just been seen to work.
    pub fn is_fresh(&self) -> bool {
        self.wound_at.elapsed() < FRESH_FOR.min(self.runs_for)
    }

    /// Returns the grace period of the longest outage since this reading. Grace periods do not add
    /// up, or repeated outages would keep an abandoned lease forever.
    pub fn grace_since(&self, reading: Duration) -> Duration {
        let longest = self.outages.iter().find(|outage| outage.at >= reading);
        longest.map_or(Duration::ZERO, |outage| outage.grace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn the_working_clock_skips_outages_and_grants_one_grace_period() {
        let mut clock = WorkingClock::default();
        for gap in [0, 1, 1_000, 40, 3, 3, 1] {
            let before = clock.now();
            tokio::time::sleep(gap * SECOND).await;
            assert!(!clock.is_fresh());
            clock.wind(SECOND, 2 * SECOND);
            assert!(clock.is_fresh());
            assert_eq!(clock.now() - before, gap.min(1) * SECOND);
        }

        let graces = [0, 2, 3, 4, 5, 6].map(|since| clock.grace_since(since * SECOND).as_secs());
        assert_eq!(graces, [30, 30, 10, 2, 2, 0]);
    }
}
