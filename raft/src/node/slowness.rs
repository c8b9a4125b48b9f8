//! Remembers that this node was too slow to lead, so that it avoids leading for a while.

use std::time::Duration;

use tokio::time::Instant;

/// How long a node avoids leading after it has given up a group for the first time.
const AVOIDED_MIN: Duration = Duration::from_secs(600);

/// Only leading shows whether a link or a CPU is still slow, and each such trial fails some writes.
/// So the period doubles up to this.
const AVOIDED_MAX: Duration = Duration::from_secs(24 * 3_600);

/// When this node last gave up a group that it led.
#[derive(Default)]
pub(crate) struct Slowness {
    /// When it was at fault, or its disk was slow.
    fault_at: Option<Instant>,
    /// When it resigned because writes timed out, and for how long that counts.
    resigned: Option<(Instant, Duration)>,
}

impl Slowness {
    pub(crate) fn record_fault(&mut self) {
        self.fault_at = Some(Instant::now());
    }

    pub(crate) fn record_resignation(&mut self) {
        let period = match self.resigned {
            // All groups of a slow leader time out together.
            Some((at, period)) if at.elapsed() < period => period,
            Some((at, period)) if at.elapsed() < period + AVOIDED_MIN => {
                AVOIDED_MAX.min(2 * period)
            }
            _ => AVOIDED_MIN,
        };
        self.resigned = Some((Instant::now(), period));
    }

    pub(crate) fn avoids_leading(&self) -> bool {
        self.has_resigned() || self.fault_at.is_some_and(|at| at.elapsed() < AVOIDED_MIN)
    }

    /// Whether the node avoids leading because writes timed out.
    pub(crate) fn has_resigned(&self) -> bool {
        self.resigned.is_some_and(|(at, period)| at.elapsed() < period)
    }

    /// Whether that was so recent that the cause may be an overload which still lasts.
    pub(crate) fn has_just_resigned(&self) -> bool {
        self.resigned.is_some_and(|(at, _)| at.elapsed() < AVOIDED_MIN)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_node_that_resigns_again_soon_after_its_return_stays_away_twice_as_long() {
        let mut slowness = Slowness::default();
        for (minutes, then_leads_for) in [(10, 1), (20, 9), (40, 10), (10, 0)] {
            slowness.record_resignation();
            slowness.record_resignation();

            advance((minutes - 1) * MINUTE).await;
            assert!(slowness.avoids_leading());
            assert_eq!(slowness.has_just_resigned(), minutes == 10);

            advance(MINUTE).await;
            assert!(!slowness.avoids_leading());
            advance(then_leads_for * MINUTE).await;
        }
    }
}
