//! Keeps requests away from a node that has failed or delayed some, for growing periods.
//!
//! Probes pass on many bad paths, so only real requests can show that one works again. Each such
//! trial delays some clients, and so the trials get rarer.

use std::time::Duration;

use tokio::time::Instant;

/// Longer than a broken connection takes to be closed and opened again.
const PERIOD_MIN: Duration = Duration::from_secs(5);

/// Avoiding a sound leader costs only a forwarding hop.
const PERIOD_MAX: Duration = Duration::from_secs(160);

/// A node that has worked for this long after a period starts again with the shortest one.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// The last period for which one node was avoided.
#[derive(Debug, Default)]
pub(crate) struct Avoidance {
    period: Duration,
    until: Option<Instant>,
}

impl Avoidance {
    /// Begins the next period and returns its length, unless one is running. All requests that were
    /// in flight fail together, and count as one failure.
    pub(crate) fn begin(&mut self) -> Option<Duration> {
        if self.is_active() {
            return None;
        }
        let is_repeated = self.until.is_some_and(|until| until.elapsed() < FORGOTTEN_AFTER);
        self.period = if is_repeated { PERIOD_MAX.min(2 * self.period) } else { PERIOD_MIN };
        self.until = Some(Instant::now() + self.period);
        Some(self.period)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() < until)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn periods_double_up_to_a_limit_until_the_node_works_for_a_minute() {
        let mut avoidance = Avoidance::default();
        for seconds in [5, 10, 20, 40, 80, 160, 160] {
            let period = Duration::from_secs(seconds);
            assert_eq!(avoidance.begin(), Some(period));
            assert_eq!(avoidance.begin(), None);
            advance(period).await;
            assert!(!avoidance.is_active());
        }

        advance(FORGOTTEN_AFTER).await;
        assert_eq!(avoidance.begin(), Some(PERIOD_MIN));
    }
}
