//! Measures the age of the oldest pending work of one kind.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use crate::limits::{Limits, REMEMBERED_MAX, TICK};

/// A wait, counted in ticks. A pause of the whole process thus counts as one tick.
#[derive(Default)]
pub(crate) struct Stopwatch {
    now: Duration,
    /// The pending work by the tick at which it arrived, oldest first.
    arrivals: VecDeque<Arrival>,
    pub(crate) waited: Duration,
    /// The longest wait that has ended recently, and for how much longer it is remembered.
    pub(crate) recent: Duration,
    remembered_for: Duration,
}

/// The items before `end` that were first seen `at` this time.
struct Arrival {
    end: u64,
    at: Duration,
}

impl Stopwatch {
    /// Takes one tick's sample of work that is numbered and done in order, such as log entries.
    pub(crate) fn sample(&mut self, pending: Range<u64>, limits: &Limits) -> Duration {
        self.now += TICK;
        self.remembered_for = self.remembered_for.saturating_sub(TICK);
        if self.remembered_for.is_zero() {
            self.recent = Duration::ZERO;
        }

        self.track(pending);
        let age = self.arrivals.front().map_or(Duration::ZERO, |oldest| self.now - oldest.at);
        let before = std::mem::replace(&mut self.waited, age);
        if age <= before && before >= self.recent {
            // Another replica may start the same work later, and take twice as long.
            self.recent = before;
            self.remembered_for = before.min(REMEMBERED_MAX) + limits.recovery;
        }
        age
    }

    /// Samples work that is done one step at a time. `step` is the number of the pending one.
    pub(crate) fn sample_step(&mut self, step: Option<u64>, limits: &Limits) -> Duration {
        self.sample(step.map_or(0..0, |step| step..step + 1), limits)
    }

    fn track(&mut self, pending: Range<u64>) {
        self.arrivals.retain(|arrival| pending.start < arrival.end && arrival.end <= pending.end);

        let is_full = self.arrivals.len() == ARRIVALS_MAX;
        match self.arrivals.back_mut() {
            Some(last) if is_full || last.end == pending.end => last.end = pending.end,
            _ if pending.is_empty() => {}
            _ => self.arrivals.push_back(Arrival { end: pending.end, at: self.now }),
        }
    }

    /// Forgets the waits that have ended after this time, at the latest.
    pub(crate) fn forget_within(&mut self, time: Duration) {
        self.remembered_for = self.remembered_for.min(time);
    }

    /// Forgets the waits that have ended.
    pub(crate) fn forget_recent(&mut self) {
        self.recent = Duration::ZERO;
    }
}

/// Ages of up to a minute are exact. Later work counts as having arrived with the last of these.
const ARRIVALS_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pending_work_that_stands_still_is_a_wait() {
        let mut stopwatch = Stopwatch::default();
        let samples = [None, None, Some(1), Some(1), Some(1), Some(2), Some(3), None];
        let waits =
            samples.map(|progress| stopwatch.sample_step(progress, &Limits::with_stall(TICK)));
        assert_eq!(waits, [0, 0, 0, 1, 2, 0, 0, 0].map(|ticks| ticks * TICK));
        assert_eq!(stopwatch.recent, 2 * TICK);

        stopwatch.sample_step(None, &Limits::with_stall(TICK));
        stopwatch.sample_step(None, &Limits::with_stall(TICK));
        assert_eq!(stopwatch.recent, Duration::ZERO);
    }

    #[test]
    fn work_that_advances_too_slowly_grows_old() {
        let mut stopwatch = Stopwatch::default();
        let samples = [0..2, 1..4, 2..6, 3..8, 4..10, 5..12, 11..12, 12..12];
        let waits = samples.map(|pending| stopwatch.sample(pending, &Limits::with_stall(TICK)));
        assert_eq!(waits, [0, 1, 1, 2, 2, 3, 1, 0].map(|ticks| ticks * TICK));
    }

    #[test]
    fn a_lag_that_never_ends_takes_bounded_memory() {
        let mut stopwatch = Stopwatch::default();
        for end in 1..=1_000 {
            stopwatch.sample(0..end, &Limits::with_stall(TICK));
        }
        assert_eq!((stopwatch.waited, stopwatch.arrivals.len()), (999 * TICK, ARRIVALS_MAX));
    }
}
