//! A histogram of call latencies.

use std::time::Duration;

use hdrhistogram::Histogram;

/// The largest latency that the histogram distinguishes. Every call times out far earlier.
pub const TIME_MAX: Duration = Duration::from_secs(600);

/// Significant digits. A precision of 1% keeps a thousand clients' counts within a few megabytes.
const DIGITS: u8 = 2;

/// A latency histogram with an exact maximum.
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
    /// Records the latency of one call.
    pub fn record(&mut self, took: Duration) {
        self.micros.saturating_record(in_micros(took).max(1));
        self.max = self.max.max(took);
    }

    /// Adds all calls recorded in `other`.
    pub fn merge(&mut self, other: &Self) {
        self.micros.add(&other.micros).expect("all histograms have the same bounds");
        self.max = self.max.max(other.max);
    }

    /// Returns the number of recorded calls.
    pub fn count(&self) -> u64 {
        self.micros.len()
    }

    /// Returns the highest latency, or `None` if no call was recorded.
    pub fn max(&self) -> Option<Duration> {
        (self.count() > 0).then_some(self.max)
    }

    /// Returns the latency at a percentile from 0 to 100, or `None` if no call was recorded.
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
