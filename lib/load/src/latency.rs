//! Latency: how long did most calls take, and the slowest?

use std::time::Duration;

use hdrhistogram::Histogram;

/// Longer times count as this one. Every call has a deadline far below.
pub const TIME_MAX: Duration = Duration::from_secs(600);

/// One part in a hundred, which keeps a thousand clients' counts within some megabytes.
const DIGITS: u8 = 2;

/// How long calls took.
#[derive(Clone, Debug)]
pub struct Latencies {
    micros: Histogram<u64>,
    max: Duration,
}

impl Default for Latencies {
    fn default() -> Self {
        let micros = Histogram::new_with_bounds(1, in_micros(TIME_MAX), DIGITS);
        Self { micros: micros.expect("these bounds are valid"), max: Duration::ZERO }
    }
}

impl Latencies {
    /// One more call.
    pub fn record(&mut self, took: Duration) {
        self.micros.saturating_record(in_micros(took).max(1));
        self.max = self.max.max(took);
    }

    /// Adds what another counted.
    pub fn merge(&mut self, other: &Self) {
        self.micros.add(&other.micros).expect("all have the same bounds");
        self.max = self.max.max(other.max);
    }

    /// How many calls there were.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.micros.len()
    }

    /// The longest of them; `None`: there were none.
    #[must_use]
    pub fn max(&self) -> Option<Duration> {
        (self.count() > 0).then_some(self.max)
    }

    /// The time within which so many percent of them ended; `None`: there were none.
    #[must_use]
    pub fn percentile(&self, percent: f64) -> Option<Duration> {
        let micros = self.micros.value_at_percentile(percent);
        Some(self.max()?.min(Duration::from_micros(micros)))
    }
}

fn in_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_the_calls() {
        let mut some = Latencies::default();
        assert_eq!((some.percentile(50.0), some.max()), (None, None));
        let mut others = Latencies::default();
        for millis in 1..=100 {
            let half = if millis % 2 == 0 { &mut some } else { &mut others };
            half.record(Duration::from_millis(millis));
        }
        some.merge(&others);
        assert_eq!(some.count(), 100);
        for (percent, millis) in [(1.0, 1.0), (50.0, 50.0), (99.0, 99.0)] {
            let found = some.percentile(percent).unwrap().as_secs_f64() * 1e3;
            assert!((millis * 0.99..millis * 1.01).contains(&found), "{percent}: {found}");
        }
        assert_eq!(some.percentile(100.0), Some(Duration::from_millis(100)));
        assert_eq!(some.max(), Some(Duration::from_millis(100)));
    }

    #[test]
    fn times_beyond_every_bound_are_counted() {
        let mut times = Latencies::default();
        times.record(Duration::ZERO);
        times.record(TIME_MAX * 10);
        assert_eq!((times.count(), times.max()), (2, Some(TIME_MAX * 10)));
    }
}
