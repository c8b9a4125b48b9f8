//! Recognizes a disk that is slow all the time, so that status can name it.

use std::time::{Duration, Instant};

/// A sound disk syncs many times faster, even if it spins.
const SLOW: Duration = Duration::from_millis(250);

/// How many syncs in a row must be slow. A single one may have had a large batch.
const STREAK_MIN: u32 = 5;

/// How long the last sync speaks for an idle disk.
const RECENT: Duration = Duration::from_secs(30);

/// The slow syncs since the last fast one.
#[derive(Default)]
pub(crate) struct SlowSyncs {
    streak: u32,
    /// How long the last sync took, and when it began.
    last: Option<(Duration, Instant)>,
}

impl SlowSyncs {
    pub(crate) fn record(&mut self, took: Duration, began: Instant) {
        self.streak = if took >= SLOW { self.streak.saturating_add(1) } else { 0 };
        self.last = Some((took, began));
    }

    /// Returns how long the last sync took, if the disk is slow at the time `now`.
    pub(crate) fn report(&self, now: Instant) -> Option<Duration> {
        let (took, began) = self.last?;
        (self.streak >= STREAK_MIN && now < began + took + RECENT).then_some(took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_from_several_slow_syncs_until_a_fast_one_or_a_pause() {
        let now = Instant::now();
        let mut syncs = SlowSyncs::default();
        for _ in 0..STREAK_MIN {
            assert_eq!(syncs.report(now), None);
            syncs.record(SLOW, now);
        }
        assert_eq!(syncs.report(now), Some(SLOW));
        assert_eq!(syncs.report(now + SLOW + RECENT), None);

        syncs.record(SLOW / 2, now);
        assert_eq!(syncs.report(now), None);
    }
}
