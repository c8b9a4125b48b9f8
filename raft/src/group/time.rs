//! Tracks a group's time, for the issue times of requests and for a leader's timestamps.
//!
//! A group's time is the timestamp that its leaders put on entries. A timestamp is made before any
//! replica sees it, so the timestamp plus the time since it was seen is never ahead of the group's
//! time. It may be far behind, because an entry may be applied long after it was stamped. So a
//! replica keeps its highest estimate, and has none until it receives a fresh timestamp after
//! startup.
//!
//! A leader's timestamps continue from the last entry instead, and advance with elapsed time. If
//! they paused while the wall clocks are behind, they would jump when the clocks are corrected, and
//! the group would expire the dedup records of requests that had only just run.
//!
//! # Invariants
//!
//! * X2: the estimate never goes back, however late an entry is applied.
//! * X3: there is no estimate until a timestamp made after startup is received.
//! * X4: a leader's timestamps advance with real time, whatever the wall clocks say.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use api::limits::GROUP_TIME_MIN_MS;
use state::Applied;

/// An issue time that every replica rejects as too old. A node that does not know the group's time
/// sends it: the command is not executed, and the rejection carries the group's time.
pub const UNKNOWN_MS: u64 = 0;

/// What one replica knows of its group's time.
#[derive(Debug, Default)]
pub struct GroupTime {
    /// The highest estimate. The lock is held only for a comparison.
    estimate: Mutex<Option<Mark>>,
    /// The lock is held only to read or replace a mark.
    last: Mutex<Last>,
}

/// A timestamp, and the instant at which it was received, applied or made.
type Mark = (u64, Instant);

/// The marks from which a leader's timestamps continue.
#[derive(Debug, Default)]
struct Last {
    /// The applied timestamp that gives the highest time.
    applied: Option<Mark>,
    /// The last timestamp that this node took from the clocks, and its term.
    made: Option<(u64, Mark)>,
}

impl Last {
    fn continued_ms(&self, term: u64) -> u64 {
        // Ignore this node's timestamps from earlier terms, because others may have led since.
        let own = self.made.filter(|(made_in, _)| *made_in == term).map(|(_, mark)| mark);
        own.into_iter().chain(self.applied).map(since).fold(GROUP_TIME_MIN_MS, u64::max)
    }
}

impl GroupTime {
    /// Returns the estimate of the group's current time, or [`UNKNOWN_MS`] if there is none yet
    /// (X3).
    pub fn now_ms(&self) -> u64 {
        (*self.estimate.lock()).map_or(UNKNOWN_MS, since)
    }

    /// Records that the group has just reported its time as `stamp_ms`.
    pub fn observe(&self, stamp_ms: u64) {
        raise(&mut self.estimate.lock(), stamp_ms);
    }

    /// Returns the timestamp that the leader of `term` puts on an entry when the wall clocks say
    /// `clock_ms` (X4).
    pub fn stamp(&self, term: u64, clock_ms: u64) -> u64 {
        let mut last = self.last.lock();
        let continued_ms = last.continued_ms(term);
        // Replacing the mark each time would drop a fraction of a millisecond with every entry.
        if clock_ms > continued_ms {
            last.made = Some((term, (clock_ms, Instant::now())));
        }
        clock_ms.max(continued_ms)
    }

    /// Returns what [`Self::stamp`] would, but later timestamps do not continue from it.
    pub(crate) fn peek(&self, term: u64, clock_ms: u64) -> u64 {
        clock_ms.max(self.last.lock().continued_ms(term))
    }

    /// Returns the group time that the applied entries, and the time since, imply.
    pub(crate) fn continued_ms(&self) -> u64 {
        self.last.lock().applied.map_or(UNKNOWN_MS, since)
    }

    /// Records that an entry was applied. Its timestamp `stamp_ms` may be old.
    pub(crate) fn applied(&self, stamp_ms: u64) {
        raise(&mut self.last.lock().applied, stamp_ms);
        let mut estimate = self.estimate.lock();
        if estimate.is_some() {
            raise(&mut estimate, stamp_ms);
        }
    }

    /// Records each applied timestamp as soon as it is published, because reading it later would
    /// make the estimate lag. Returns when the store closes.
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

/// Moves the mark to `stamp_ms`, unless that would set its time back.
fn raise(mark: &mut Option<Mark>, stamp_ms: u64) {
    if mark.is_none_or(|mark| stamp_ms > since(mark)) {
        *mark = Some((stamp_ms, Instant::now()));
    }
}

/// Returns the mark's timestamp plus the time that has elapsed since its instant.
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
    async fn entries_from_before_the_start_give_no_estimate() {
        let time = GroupTime::default();
        time.applied(5_000);
        assert_eq!(time.now_ms(), UNKNOWN_MS);
        time.observe(90_000);
        advance(MINUTE).await;
        assert_eq!(time.now_ms(), 150_000);
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_applied_late_does_not_set_group_time_back() {
        let time = GroupTime::default();
        time.observe(1_000);
        advance(MINUTE).await;
        time.applied(2_000);
        assert_eq!(time.now_ms(), 61_000);
        time.observe(50_000);
        assert_eq!(time.now_ms(), 61_000);
        time.applied(70_000);
        advance(MINUTE).await;
        assert_eq!(time.now_ms(), 130_000);
    }

    #[tokio::test(start_paused = true)]
    async fn stamps_keep_advancing_when_the_wall_clock_goes_back() {
        let time = GroupTime::default();
        assert_eq!(time.stamp(1, 5_000_000), 5_000_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(1, 4_000_000), 5_060_000);
        assert_eq!(time.stamp(1, 6_000_000), 6_000_000);
        time.applied(5_060_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(1, 4_000_000), 6_060_000);
    }

    /// This node's timestamps from an earlier term may be in no log, and others have led since.
    #[tokio::test(start_paused = true)]
    async fn a_new_leader_continues_from_the_time_of_the_last_entry() {
        let time = GroupTime::default();
        assert_eq!(time.stamp(1, 9_000_000), 9_000_000);
        time.applied(5_000_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(3, 4_000_000), 5_060_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(3, 4_000_000), 5_120_000);
    }

    /// A node that does not know the group's time sends `UNKNOWN_MS`, which must always be too old.
    #[test]
    fn a_clock_that_begins_in_1970_makes_no_time_at_which_the_unknown_one_counts() {
        let first = Duration::from_millis(GroupTime::default().stamp(1, 1_000) - UNKNOWN_MS);
        assert!(first > api::limits::CLIENT_ID_TTL);
    }

    /// This matters for a group that is rarely written to, such as the meta group.
    #[tokio::test(start_paused = true)]
    async fn an_entry_counts_from_when_it_was_applied_not_from_when_the_time_is_read() {
        let (sender, receiver) = watch::channel(entry(0));
        let time = Arc::new(GroupTime::default());
        time.observe(1_000);
        tokio::spawn(Arc::clone(&time).follow(receiver));
        sender.send_replace(entry(100_000));
        tokio::time::sleep(MINUTE).await;
        assert_eq!(time.now_ms(), 160_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_ahead_of_the_clocks_loses_no_time_under_load() {
        let time = GroupTime::default();
        time.applied(9_000_000);
        for _ in 0..1_000 {
            let stamp_ms = time.stamp(1, 4_000_000);
            advance(Duration::from_micros(500)).await;
            time.applied(stamp_ms);
        }
        assert_eq!(time.stamp(1, 4_000_000), 9_000_500);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_ahead_of_the_clocks_loses_no_time_in_an_election() {
        let time = GroupTime::default();
        time.applied(9_000_000);
        advance(MINUTE).await;
        // The first entry of a term has no timestamp, so it publishes the old time again.
        time.applied(9_000_000);
        assert_eq!(time.stamp(2, 4_000_000), 9_060_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_continues_from_a_skip_in_its_own_term() {
        let time = GroupTime::default();
        assert_eq!(time.stamp(1, 4_000_000), 4_000_000);
        time.applied(9_000_000);
        advance(MINUTE).await;
        assert_eq!(time.stamp(1, 4_060_000), 9_060_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wrong_clock_that_stamps_no_entry_leaves_no_lead() {
        let time = GroupTime::default();
        assert_eq!(time.peek(1, 9_000_000), 9_000_000);
        assert_eq!(time.stamp(1, 4_000_000), 4_000_000);
    }
}
