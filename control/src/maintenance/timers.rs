//! Times each lease's last renewal with this replica's [`WorkingClock`].
//!
//! A timer starts when this replica sees the renewal applied, which is after it was sent. So it can
//! only measure less time than has passed, whatever wall clocks do. Every replica keeps timers, so
//! a new leader continues with its own, and elections cannot keep a lease alive.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use raft::group::working_clock::WorkingClock;
use state::summary::{LeaseKey, Renewal, RenewalCursor, Summary};

/// The time left of a long lease is stored at least this often, so that a restart or a move adds no
/// more than this to it.
pub(super) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// A checkpoint restarts the timers of all replicas, which is not worth it for less than this.
const CHECKPOINT_MIN: Duration = Duration::from_millis(500);

/// One timer for each lease of a group. All times are readings of the working clock.
#[derive(Default)]
pub(super) struct Timers {
    cursor: RenewalCursor,
    timers: BTreeMap<LeaseKey, Timer>,
    /// The timers that have not been seen to fire, by their deadlines.
    running: BTreeSet<(Duration, LeaseKey)>,
    /// The others, by the second of their deadline. A backlog is thus expired oldest first, but
    /// mostly in key order, so that the leases of one step share pages.
    fired: BTreeSet<(u64, LeaseKey)>,
}

#[derive(Clone, Copy)]
struct Timer {
    renewal: Renewal,
    started: Duration,
    deadline: Duration,
    /// The time that an early checkpoint is to subtract.
    checkpoint: Option<Duration>,
}

impl Timer {
    fn remaining(&self) -> Duration {
        Duration::from_millis(self.renewal.remaining_ms)
    }
}

impl Timers {
    /// Starts a timer for each new renewal. `now` must have been read after the summary.
    pub(super) fn observe(&mut self, summary: &Summary, now: Duration) {
        for (key, renewal) in summary.renewed(&mut self.cursor) {
            self.start(key, renewal, now);
        }
        // The search visits every timer, so it waits until most of them belong to no lease.
        if self.timers.len() > 2 * summary.lease_count() {
            let gone: Vec<_> =
                self.timers.keys().copied().filter(|key| summary.lease(*key).is_none()).collect();
            for key in gone {
                self.remove(key);
            }
        }
    }

    /// Fires the running timers early, so that what they have measured survives a restart. Each
    /// lease keeps at least `grace_min`, and the part of its grace period beyond that.
    pub(super) fn checkpoint(&mut self, clock: &WorkingClock, grace_min: Duration) {
        let now = clock.now();
        self.running.retain(|(deadline, key)| {
            let Some(timer) = self.timers.get_mut(key) else { return false };
            let kept = clock.grace_since(timer.started).saturating_sub(grace_min);
            let ran = now.saturating_sub(timer.started + kept);
            let ran = ran.min(timer.remaining().saturating_sub(grace_min));
            if ran < CHECKPOINT_MIN {
                return true;
            }
            timer.checkpoint = Some(ran);
            self.fired.insert((deadline.as_secs(), *key));
            false
        });
    }

    /// The timers that had fired by `now`, each with its renewal id and the milliseconds that it
    /// ran. It drops those on its way that do not time the `current` renewal of their lease.
    pub(super) fn fired(
        &mut self,
        now: Duration,
        clock: &WorkingClock,
        current: impl Fn(LeaseKey) -> Option<Renewal>,
    ) -> impl Iterator<Item = (LeaseKey, u64, u64)> {
        while let Some(&(deadline, key)) = self.running.first().filter(|(at, _)| *at <= now) {
            self.running.pop_first();
            self.fired.insert((deadline.as_secs(), key));
        }
        let mut after = Bound::Unbounded;
        std::iter::from_fn(move || {
            loop {
                let &(second, key) = self.fired.range((after, Bound::Unbounded)).next()?;
                after = Bound::Excluded((second, key));
                let timer = *self.timers.get(&key)?;
                if current(key).is_none_or(|renewal| renewal.id != timer.renewal.id) {
                    self.remove(key);
                    continue;
                }

                let counts_from = timer.started + clock.grace_since(timer.started);
                let deadline = counts_from + timer.remaining().min(CHECKPOINT_INTERVAL);
                let ran = if now >= deadline { Some(now - counts_from) } else { timer.checkpoint };
                match ran {
                    Some(ran) => {
                        return Some((key, timer.renewal.id, u64::try_from(ran.as_millis()).ok()?));
                    }
                    None => self.insert(key, Timer { deadline, ..timer }),
                }
            }
        })
    }

    fn start(&mut self, key: LeaseKey, renewal: Renewal, started: Duration) {
        if self.timers.get(&key).is_some_and(|timer| timer.renewal.id == renewal.id) {
            return;
        }
        let deadline =
            started + Duration::from_millis(renewal.remaining_ms).min(CHECKPOINT_INTERVAL);
        self.insert(key, Timer { renewal, started, deadline, checkpoint: None });
    }

    fn insert(&mut self, key: LeaseKey, timer: Timer) {
        self.remove(key);
        self.timers.insert(key, timer);
        self.running.insert((timer.deadline, key));
    }

    fn remove(&mut self, key: LeaseKey) {
        if let Some(timer) = self.timers.remove(&key) {
            self.running.remove(&(timer.deadline, key));
            self.fired.remove(&(timer.deadline.as_secs(), key));
        }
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

    fn timers(leases: u64) -> Timers {
        let mut timers = Timers::default();
        (1..=leases).for_each(|lease| timers.start(key(lease), RENEWAL, Duration::ZERO));
        timers
    }

    #[test]
    fn a_timer_fires_from_its_deadline_until_its_lease_is_renewed() {
        let clock = WorkingClock::default();
        let mut timers = timers(1);
        let mut fired = |ms, id| {
            let now = Duration::from_millis(ms);
            timers.fired(now, &clock, |_| Some(Renewal { id, ..RENEWAL })).next()
        };
        assert_eq!(fired(1_999, 7), None);
        assert_eq!(fired(2_000, 7), Some((key(1), 7, 2_000)));
        assert_eq!(fired(2_500, 7), Some((key(1), 7, 2_500)));
        assert_eq!(fired(2_500, 8), None);
    }

    #[test]
    fn leases_that_expire_at_once_are_looked_up_twice_each_however_many_steps_that_takes() {
        let (mut timers, lookups) = (timers(1_000), Cell::new(0));
        let clock = WorkingClock::default();
        let now = CHECKPOINT_INTERVAL;
        for expired in (0..=1_000).step_by(10) {
            let current = |lease| {
                lookups.set(lookups.get() + 1);
                (lease >= key(expired + 1)).then_some(RENEWAL)
            };
            let step = timers.fired(now, &clock, current).take(10).map(|(lease, ..)| lease);
            assert!(step.eq((expired + 1..=1_000).take(10).map(key)));
        }
        assert_eq!((lookups.get(), timers.timers.len()), (2_000, 0));
    }

    #[test]
    fn a_backlog_is_in_key_order_within_each_second() {
        let mut timers = Timers::default();
        for (lease, ms) in [(4, 0), (3, 900), (2, 1_000), (1, 1_900)] {
            timers.start(key(lease), RENEWAL, Duration::from_millis(ms));
        }
        let clock = WorkingClock::default();
        let fired = timers.fired(CHECKPOINT_INTERVAL, &clock, |_| Some(RENEWAL));
        assert_eq!(Vec::from_iter(fired.map(|(lease, ..)| lease)), [3, 4, 1, 2].map(key));
    }

    #[test]
    fn the_timers_of_revoked_leases_are_dropped_before_they_fire() {
        let mut timers = timers(3);
        timers.observe(&Summary::default(), Duration::ZERO);
        assert!(timers.timers.is_empty() && timers.running.is_empty());
    }
}
