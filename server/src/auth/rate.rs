//! A rate limiter (GCRA), which stores the time until which past use is paid for.

use std::time::Duration;

use tokio::time::Instant;

/// Limits use to a number of units per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct RateLimiter {
    per_second: u64,
    paid_until: Instant,
}

impl RateLimiter {
    pub(super) fn new(per_second: u64, now: Instant) -> Self {
        Self { per_second: per_second.max(1), paid_until: now }
    }

    /// Returns how far the use is ahead of the rate.
    pub(super) fn debt(&self, now: Instant) -> Duration {
        self.paid_until.saturating_duration_since(now)
    }

    pub(super) fn charge(&mut self, units: u64, now: Instant) {
        let nanos = units.saturating_mul(1_000_000_000).div_ceil(self.per_second);
        self.paid_until = self.paid_until.max(now) + Duration::from_nanos(nanos);
    }
}
