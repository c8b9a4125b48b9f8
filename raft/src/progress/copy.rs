//! Detects a new replica that will never catch up, because it gets entries too slowly.
//!
//! A copy begins far behind, so the age of its missing entries says nothing. Only the trend does.

use std::time::Duration;

use super::TICK;

/// Long enough to even out bursts of writes.
const WINDOW: Duration = Duration::from_secs(20);

/// The progress of a replica that has not caught up yet.
#[derive(Default)]
pub(super) struct CopyProgress {
    /// The applied index and the lag when the current window began.
    start: Option<(u64, u64)>,
    elapsed: Duration,
    behind_for: Duration,
}

impl CopyProgress {
    /// Takes one tick's sample, and returns for how long the replica has been falling behind.
    pub(super) fn sample(&mut self, applied: u64, committed: u64) -> Duration {
        let lag = committed.saturating_sub(applied);
        let (applied_before, lag_before) = *self.start.get_or_insert((applied, lag));
        self.elapsed += TICK;
        if self.elapsed < WINDOW {
            return self.behind_for;
        }

        // A replica that applies nothing waits for a snapshot. One that had no lag has only just
        // heard its leader.
        let falls_behind = applied > applied_before && lag_before > 0 && lag > lag_before;
        let behind_for = if falls_behind { self.behind_for + WINDOW } else { Duration::ZERO };
        *self = Self { start: Some((applied, lag)), elapsed: Duration::ZERO, behind_for };
        behind_for
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of the wait after each window, in which the indexes are as given.
    fn waits<const N: usize>(windows: [(u64, u64); N]) -> [u64; N] {
        let ticks = WINDOW.as_millis() / TICK.as_millis();
        let mut copy = CopyProgress::default();
        windows.map(|(applied, committed)| {
            for _ in 1..ticks {
                copy.sample(applied, committed);
            }
            copy.sample(applied, committed).as_secs()
        })
    }

    #[test]
    fn only_a_copy_that_applies_entries_and_still_falls_behind_has_a_wait() {
        assert_eq!(waits([(0, 100), (50, 200), (100, 300), (350, 400)]), [0, 20, 40, 0]);
        assert_eq!(waits([(0, 100), (0, 200), (0, 300), (250, 400)]), [0, 0, 0, 0]);
        assert_eq!(waits([(0, 0), (50, 200), (200, 300)]), [0, 0, 0]);
    }
}
