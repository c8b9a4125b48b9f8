//! Times each lease's last renewal with this process's monotonic clock.
//!
//! A timer starts when this replica sees the renewal applied, which is after it was sent. So it can
//! only measure less time than has passed, whatever wall clocks do. Every replica keeps timers, so
//! a new leader continues with its own, and elections cannot keep a lease alive.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use tokio::time::Instant;

use state::summary::{LeaseKey, Renewal, RenewalCursor, Summary};

/// The time left of a long lease is stored at least this often, so that a restart or a move adds no
/// more than this to it.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// One timer for each lease of a group.
pub(super) struct Timers {
    cursor: RenewalCursor,
    timers: BTreeMap<LeaseKey, Timer>,
    /// The timers that have not been seen to fire, by their deadlines.
    running: BTreeSet<(Instant, LeaseKey)>,
    /// The others, by the second of their deadline since `epoch`. A backlog is thus expired oldest
    /// first, but mostly in key order, so that the leases of one step share pages.
    fired: BTreeSet<(u64, LeaseKey)>,
    epoch: Instant,
}

struct Timer {
    renewal: u64,
    started: Instant,
    deadline: Instant,
}

impl Timers {
    pub(super) fn new() -> Self {
        let (cursor, timers, running, fired) = Default::default();
        Self { cursor, timers, running, fired, epoch: Instant::now() }
    }

    /// Starts a timer for each new renewal.
    pub(super) fn observe(&mut self, summary: &Summary) {
        let now = Instant::now();
        for (key, renewal) in summary.renewed(&mut self.cursor) {
            self.start(key, renewal, now);
        }
        // The search visits every timer, so it waits until most of them belong to no lease.
        if self.timers.len() > 2 * summary.lease_count() {
            let gone = self.timers.keys().filter(|key| summary.lease(**key).is_none());
            Vec::from_iter(gone.copied()).into_iter().for_each(|key| self.remove(key));
        }
    }

    /// The timers that had fired by `now`, each with its renewal id and the milliseconds that it
    /// ran. It drops those on its way that do not time the `current` renewal of their lease.
    pub(super) fn fired(
        &mut self,
        now: Instant,
        current: impl Fn(LeaseKey) -> Option<Renewal>,
    ) -> impl Iterator<Item = (LeaseKey, u64, u64)> {
        while let Some(&(deadline, key)) = self.running.first().filter(|(at, _)| *at <= now) {
            self.running.pop_first();
            self.fired.insert((self.second(deadline), key));
        }
        let mut after = Bound::Unbounded;
        std::iter::from_fn(move || {
            loop {
                let &(second, key) = self.fired.range((after, Bound::Unbounded)).next()?;
                after = Bound::Excluded((second, key));
                let &Timer { renewal, started, .. } = self.timers.get(&key)?;
                if current(key).is_some_and(|it| it.id == renewal) {
                    return Some((key, renewal, u64::try_from((now - started).as_millis()).ok()?));
                }
                self.remove(key);
            }
        })
    }

    fn start(&mut self, key: LeaseKey, renewal: Renewal, started: Instant) {
        if self.timers.get(&key).is_some_and(|timer| timer.renewal == renewal.id) {
            return;
        }
        self.remove(key);
        let deadline =
            started + Duration::from_millis(renewal.remaining_ms).min(CHECKPOINT_INTERVAL);
        self.timers.insert(key, Timer { renewal: renewal.id, started, deadline });
        self.running.insert((deadline, key));
    }

    fn remove(&mut self, key: LeaseKey) {
        if let Some(timer) = self.timers.remove(&key) {
            self.running.remove(&(timer.deadline, key));
            self.fired.remove(&(self.second(timer.deadline), key));
        }
    }

    fn second(&self, deadline: Instant) -> u64 {
        (deadline - self.epoch).as_secs()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use api::row::LeaseId;
    use api::{CollectionId, ShardId};

    use super::*;

    const RENEWAL: Renewal = Renewal { id: 7, remaining_ms: 2_000 };

    fn key(lease: u64) -> LeaseKey {
        (ShardId(0), CollectionId(1), LeaseId::new(lease).unwrap())
    }

    fn timers(leases: u64, started: Instant) -> Timers {
        let mut timers = Timers::new();
        (1..=leases).for_each(|lease| timers.start(key(lease), RENEWAL, started));
        timers
    }

    #[test]
    fn a_timer_fires_from_its_deadline_until_its_lease_is_renewed() {
        let started = Instant::now();
        let mut timers = timers(1, started);
        let mut fired = |ms, id| {
            let now = started + Duration::from_millis(ms);
            timers.fired(now, |_| Some(Renewal { id, ..RENEWAL })).next()
        };
        assert_eq!(fired(1_999, 7), None);
        assert_eq!(fired(2_000, 7), Some((key(1), 7, 2_000)));
        assert_eq!(fired(2_500, 7), Some((key(1), 7, 2_500)));
        assert_eq!(fired(2_500, 8), None);
    }

    #[test]
    fn leases_that_expire_at_once_are_looked_up_twice_each_however_many_steps_that_takes() {
        let (mut timers, lookups) = (timers(1_000, Instant::now()), Cell::new(0));
        let now = Instant::now() + CHECKPOINT_INTERVAL;
        for expired in (0..=1_000).step_by(10) {
            let current = |lease| {
                lookups.set(lookups.get() + 1);
                (lease >= key(expired + 1)).then_some(RENEWAL)
            };
            let step = timers.fired(now, current).take(10).map(|(lease, ..)| lease);
            assert!(step.eq((expired + 1..=1_000).take(10).map(key)));
        }
        assert_eq!((lookups.get(), timers.timers.len()), (2_000, 0));
    }

    #[test]
    fn a_backlog_is_in_key_order_within_each_second() {
        let mut timers = Timers::new();
        for (lease, ms) in [(4, 0), (3, 900), (2, 1_000), (1, 1_900)] {
            timers.start(key(lease), RENEWAL, timers.epoch + Duration::from_millis(ms));
        }
        let fired = timers.fired(timers.epoch + CHECKPOINT_INTERVAL, |_| Some(RENEWAL));
        assert_eq!(Vec::from_iter(fired.map(|(lease, ..)| lease)), [3, 4, 1, 2].map(key));
    }

    #[test]
    fn the_timers_of_revoked_leases_are_dropped_before_they_fire() {
        let mut timers = timers(3, Instant::now());
        timers.observe(&Summary::default());
        assert!(timers.timers.is_empty() && timers.running.is_empty());
    }
}
