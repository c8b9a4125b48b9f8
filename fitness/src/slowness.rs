//! Remembers that this node was too slow for a group, so that it avoids leading for a while.

use std::time::Duration;

use crate::limits::{AVOIDED_MAX, AVOIDED_MIN};

/// When this node last gave up a group that it led, or was replaced in one.
#[derive(Default)]
pub(crate) struct Slowness {
    /// When it was at fault, or its disk was slow.
    fault_at: Option<Duration>,
    /// When it resigned because writes timed out, and for how long that counts.
    resigned: Option<(Duration, Duration)>,
}

impl Slowness {
    pub(crate) fn record_fault(&mut self, now: Duration) {
        self.fault_at = Some(now);
    }

    pub(crate) fn record_resignation(&mut self, now: Duration) {
        let period = match self.resigned {
            // All groups of a slow leader time out together.
            Some((at, period)) if now < at + period => period,
            Some((at, period)) if now < at + period + AVOIDED_MIN => AVOIDED_MAX.min(2 * period),
            _ => AVOIDED_MIN,
        };
        self.resigned = Some((now, period));
    }

    pub(crate) fn avoids_leading(&self, now: Duration) -> bool {
        self.has_resigned(now) || self.fault_at.is_some_and(|at| now < at + AVOIDED_MIN)
    }

    /// Whether the node avoids leading because writes timed out.
    pub(crate) fn has_resigned(&self, now: Duration) -> bool {
        self.resigned.is_some_and(|(at, period)| now < at + period)
    }

    /// Whether that was so recent that the cause may be an overload which still lasts.
    pub(crate) fn has_just_resigned(&self, now: Duration) -> bool {
        self.resigned.is_some_and(|(at, _)| now < at + AVOIDED_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn a_node_that_resigns_again_soon_after_its_return_stays_away_twice_as_long() {
        let mut slowness = Slowness::default();
        let mut now = Duration::ZERO;
        for (minutes, then_leads_for) in [(10, 1), (20, 9), (40, 10), (10, 0)] {
            slowness.record_resignation(now);
            slowness.record_resignation(now);

            now += (minutes - 1) * MINUTE;
            assert!(slowness.avoids_leading(now));
            assert_eq!(slowness.has_just_resigned(now), minutes == 10);

            now += MINUTE;
            assert!(!slowness.avoids_leading(now));
            now += then_leads_for * MINUTE;
        }
    }
}
