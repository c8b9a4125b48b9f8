//! Divides time into the periods that each get one backup.

use std::ops::Range;
use std::time::Duration;

/// A period starts at each multiple of `every` since 1970, plus `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Periods {
    /// The length of a period, at least one millisecond.
    pub every: Duration,
    /// How much later than the multiples of `every` the periods start.
    pub offset: Duration,
}

impl Periods {
    /// Returns the period that contains a time.
    pub(super) fn containing(self, time_ms: u64) -> Range<u64> {
        let every_ms = millis(self.every);
        let start_ms = time_ms - time_ms.saturating_sub(millis(self.offset)) % every_ms;
        start_ms..start_ms.saturating_add(every_ms)
    }

    /// Whether a destination is overdue after this long without a backup.
    pub(super) fn is_overdue(self, age: Duration) -> bool {
        age > self.every.saturating_mul(2)
    }
}

pub(in crate::backup) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daily_periods_start_at_the_offset_after_midnight() {
        let hour = |hours| millis(Duration::from_hours(hours));
        let periods = Periods { every: Duration::from_hours(24), offset: Duration::from_hours(3) };
        assert_eq!(periods.containing(hour(51) - 1), hour(27)..hour(51));
        assert_eq!(periods.containing(hour(51)), hour(51)..hour(75));
        assert!(periods.containing(0).contains(&0));
    }
}
