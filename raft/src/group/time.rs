//! Group time: what a replica knows of its group's time, for the issue times of requests
//! and for the stamps that it makes when it leads.
//!
//! A group's time is what its leaders stamp on entries. A stamp is made before
//! anybody sees the entry, so a stamp and the time passed since it was seen are
//! never ahead of the group's time, but may be far behind it: an entry may be
//! applied long after it was stamped. So the highest estimate counts, and a
//! replica that has heard no fresh stamp since its process started has none.
//!
//! Stamps go on from the last entry instead. If they stood still while clocks are
//! behind, they would jump when those are right again, and the group would forget
//! requests that ran a moment ago.
//!
//! # Invariants
//!
//! * X2: the estimate never goes back, whatever is applied late.
//! * X3: there is none before a stamp was heard that was made after the start.
//! * X4: a leader's stamps go on as time does, whatever the clocks say.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use api::limits::GROUP_TIME_MIN_MS;
use state::Applied;

/// An issue time that every replica takes for too old: whoever does not know the
/// group's time asks with it, and is told the time instead of being carried out.
pub const UNKNOWN_MS: u64 = 0;

/// What one replica knows of its group's time.
#[derive(Debug, Default)]
pub struct GroupTime {
    /// The highest estimate. Held for a comparison only.
    heard: Mutex<Option<Mark>>,
    /// Held to read or to replace it.
    last: Mutex<Last>,
}

/// A stamp, and when it was heard, applied or made.
type Mark = (u64, Instant);

/// From where stamps go on.
#[derive(Debug, Default)]
struct Last {
    /// Of the last entry applied here.
    applied: Option<Mark>,
    /// The last that was made here, and in which term.
    made: Option<(u64, Mark)>,
}

impl GroupTime {
    /// The group's time by now; [`UNKNOWN_MS`] before it was told (X3).
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        (*self.heard.lock()).map_or(UNKNOWN_MS, since)
    }

    /// The group answered just now that its time is `stamp_ms`.
    pub fn told(&self, stamp_ms: u64) {
        let mut heard = self.heard.lock();
        if heard.is_none_or(|heard| stamp_ms > since(heard)) {
            *heard = Some((stamp_ms, Instant::now()));
        }
    }

    /// What the leader of `term` stamps on an entry when it is `clock_ms` by the clocks (X4).
    #[must_use]
    pub fn stamp(&self, term: u64, clock_ms: u64) -> u64 {
        let mut last = self.last.lock();
        // Others may have led since a stamp of an earlier term.
        let own = last.made.filter(|(made_in, _)| *made_in == term).map(|(_, mark)| mark);
        let goes_on_ms = own.or(last.applied).map_or(GROUP_TIME_MIN_MS, since);
        let stamp_ms = clock_ms.max(goes_on_ms).max(GROUP_TIME_MIN_MS);
        last.made = Some((term, (stamp_ms, Instant::now())));
        stamp_ms
    }

    /// An entry stamped `stamp_ms`, some time ago, is applied.
    pub(crate) fn applied(&self, stamp_ms: u64) {
        self.last.lock().applied = Some((stamp_ms, Instant::now()));
        let mut heard = self.heard.lock();
        if heard.is_some_and(|heard| stamp_ms > since(heard)) {
            *heard = Some((stamp_ms, Instant::now()));
        }
    }

    /// Follows what is applied, as it is: a stamp that is looked at late is an
    /// estimate that is behind. Ends with the store.
    pub async fn follow(self: Arc<Self>, mut applied: watch::Receiver<Applied>) {
        loop {
            let stamp_ms = applied.borrow_and_update().group_time_ms;
            self.applied(stamp_ms);
            if applied.changed().await.is_err() {
                return;
            }
        }
    }
}

/// A stamp, and the time passed since it was heard.
fn since((stamp_ms, at): Mark) -> u64 {
    let passed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
    stamp_ms.saturating_add(passed_ms)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn entry(group_time_ms: u64) -> Applied {
        Applied { last: None, group_time_ms }
    }

    #[tokio::test(start_paused = true)]
    async fn x3_what_lay_in_the_log_tells_no_time() {
        let time = GroupTime::default();
        time.applied(5_000);
        assert_eq!(time.now_ms(), UNKNOWN_MS);
        time.told(90_000);
        advance(MINUTE).await;
        assert_eq!(time.now_ms(), 150_000);
    }

    #[tokio::test(start_paused = true)]
    async fn x2_what_is_applied_late_does_not_set_it_back() {
        let time = GroupTime::default();
        time.told(1_000);
        advance(MINUTE).await;
        time.applied(2_000);
        assert_eq!(time.now_ms(), 61_000);
        time.told(50_000);
        assert_eq!(time.now_ms(), 61_000);
        time.applied(70_000);
        advance(MINUTE).await;
        assert_eq!(time.now_ms(), 130_000);
    }

    #[tokio::test(start_paused = true)]
    async fn x4_stamps_go_on_as_time_does_whatever_the_clocks_say() {
        let time = GroupTime::default();
        assert_eq!(time.stamp(1, 5_000_000), 5_000_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(1, 4_000_000), 5_060_000);
        assert_eq!(time.stamp(1, 6_000_000), 6_000_000);
        time.applied(5_060_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(1, 4_000_000), 6_060_000);
    }

    /// Its stamps of an earlier term may be in no log, and others have led since.
    #[tokio::test(start_paused = true)]
    async fn x4_a_new_leader_goes_on_from_the_last_entry() {
        let time = GroupTime::default();
        assert_eq!(time.stamp(1, 9_000_000), 9_000_000);
        time.applied(5_000_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(3, 4_000_000), 5_060_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(3, 4_000_000), 5_120_000);
    }

    /// Whoever does not know the time asks with it.
    #[test]
    fn a_clock_that_begins_in_1970_makes_no_time_at_which_the_unknown_one_counts() {
        let first = Duration::from_millis(GroupTime::default().stamp(1, 1_000) - UNKNOWN_MS);
        assert!(first > api::limits::CLIENT_ID_TTL);
    }

    /// A group that is rarely written to, as the meta group is.
    #[tokio::test(start_paused = true)]
    async fn an_entry_counts_from_when_it_was_applied_not_from_when_somebody_asks() {
        let (sender, receiver) = watch::channel(entry(0));
        let time = Arc::new(GroupTime::default());
        time.told(1_000);
        tokio::spawn(Arc::clone(&time).follow(receiver));
        sender.send_replace(entry(100_000));
        tokio::time::sleep(MINUTE).await;
        assert_eq!(time.now_ms(), 160_000);
    }
}
