//! Measures for how long one kind of work has not advanced.

use std::time::Duration;

use super::TICK;

/// A wait, counted in ticks. A pause of the whole process thus counts as one tick.
#[derive(Clone, Copy, Default)]
pub(super) struct Stopwatch {
    progress: Option<u64>,
    pub(super) waited: Duration,
    /// The longest wait that has ended recently, and for how much longer it is remembered.
    pub(super) recent: Duration,
    remembered_for: Duration,
}

impl Stopwatch {
    /// Takes one tick's sample: `None` if no work is pending, and otherwise a number that changes
    /// when the work advances.
    pub(super) fn sample(&mut self, progress: Option<u64>, timeout: Duration) -> Duration {
        self.remembered_for = self.remembered_for.saturating_sub(TICK);
        if self.remembered_for.is_zero() {
            self.recent = Duration::ZERO;
        }

        let previous = std::mem::replace(&mut self.progress, progress);
        if progress.is_some() && progress == previous {
            self.waited += TICK;
            return self.waited;
        }

        let ended = std::mem::take(&mut self.waited);
        if ended >= self.recent {
            // Another replica may start the same work later, and take twice as long.
            self.recent = ended;
            self.remembered_for = ended.min(REMEMBERED_MAX) + 2 * timeout;
        }
        Duration::ZERO
    }

    /// Forgets the waits that have ended after this time, at the latest.
    pub(super) fn forget_within(&mut self, time: Duration) {
        self.remembered_for = self.remembered_for.min(time);
    }

    /// Forgets the waits that have ended.
    pub(super) fn forget_recent(&mut self) {
        self.recent = Duration::ZERO;
    }
}

/// A hang of an hour must not excuse another node for the next hour.
const REMEMBERED_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pending_work_that_stands_still_is_a_wait() {
        let mut stopwatch = Stopwatch::default();
        let samples = [None, None, Some(1), Some(1), Some(1), Some(2), Some(3), None];
        let waits = samples.map(|progress| stopwatch.sample(progress, TICK));
        assert_eq!(waits, [0, 0, 0, 1, 2, 0, 0, 0].map(|ticks| ticks * TICK));
        assert_eq!(stopwatch.recent, 2 * TICK);

        stopwatch.sample(None, TICK);
        stopwatch.sample(None, TICK);
        assert_eq!(stopwatch.recent, Duration::ZERO);
    }
}
