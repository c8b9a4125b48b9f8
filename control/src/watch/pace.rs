//! Decides how soon a feed reads again.
//!
//! A read makes the group's state commit, and sends a message to each watcher that it concerns.
//! Both cost less per change if reads are rare. So a feed reads every entry at once while there is
//! little to do, and spaces its reads as the load grows.

use std::time::Duration;

/// The longest time between the starts of two reads, not counting the wait for an entry.
const INTERVAL_MAX: Duration = Duration::from_millis(10);

/// What an event adds to the interval when it is read, and again for each watcher that gets it.
const PER_EVENT: Duration = Duration::from_micros(20);

/// What a read adds if it found only entries of other collections, or renewals of leases.
const PER_EMPTY_READ: Duration = Duration::from_millis(1);

/// A shorter interval is skipped, because a timer would round it up to a millisecond.
const INTERVAL_MIN: Duration = Duration::from_millis(2);

/// How many single events are not followed by a pause, after a pause has collected only one. Their
/// writer may be waiting for the watchers, and pauses would then only slow it down.
const UNPACED_READS: u32 = 32;

/// The pace of one feed.
#[derive(Default)]
pub(super) struct Pace {
    /// The number of consecutive reads that found new entries soon, but no event.
    empty_reads: u32,
    /// Whether the feed paused after its last read.
    has_paused: bool,
    /// What is left of [`UNPACED_READS`].
    unpaced_reads: u32,
}

impl Pace {
    /// Returns the pause after a read that `took` this long, including its wait for an entry.
    /// `work` is the number of its `events` and their deliveries.
    pub(super) fn pause(&mut self, events: usize, work: usize, took: Duration) -> Option<Duration> {
        let is_wasted = work == 0 && took < INTERVAL_MAX;
        self.empty_reads = if is_wasted { self.empty_reads.saturating_add(1) } else { 0 };
        let work = u32::try_from(work).unwrap_or(u32::MAX);
        let interval = (PER_EVENT * work + PER_EMPTY_READ * self.empty_reads).min(INTERVAL_MAX);
        self.unpaced_reads = match events {
            1 if self.has_paused => UNPACED_READS,
            1 => self.unpaced_reads.saturating_sub(1),
            _ => 0,
        };
        let is_useful = interval >= INTERVAL_MIN && self.unpaced_reads == 0;
        let pause = interval.checked_sub(took).filter(|_| is_useful);
        self.has_paused = pause.is_some();
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_feed_pauses_only_after_many_events_or_deliveries() {
        let mut pace = Pace::default();
        assert!((0..100).all(|_| pace.pause(1, 2, Duration::ZERO).is_none()));
        assert_eq!(pace.pause(2, 250, MS), Some(4 * MS));
        assert_eq!(pace.pause(2, usize::MAX, MS), Some(9 * MS));
        assert_eq!(pace.pause(2, usize::MAX, 11 * MS), None);
    }

    #[test]
    fn a_feed_rarely_pauses_while_pauses_collect_only_one_event() {
        let mut pace = Pace::default();
        let pauses = (0..3 * UNPACED_READS).filter_map(|_| pace.pause(1, 500, MS));
        assert_eq!(pauses.count(), 3);
        assert_eq!(pace.pause(2, 1_000, MS), Some(9 * MS));
    }

    #[test]
    fn a_feed_slows_down_while_its_group_is_busy_with_other_collections() {
        let mut pace = Pace::default();
        let pauses =
            [(); 12].map(|()| pace.pause(0, 0, Duration::ZERO).map_or(0, |it| it.as_millis()));
        assert_eq!(pauses, [0, 2, 3, 4, 5, 6, 7, 8, 9, 10, 10, 10]);
        assert_eq!(pace.pause(0, 0, 500 * MS), None, "the group is quiet again");
        assert_eq!(pace.pause(0, 0, Duration::ZERO), None);
    }
}
