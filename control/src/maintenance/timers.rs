//! Times each lease's last renewal with this process's monotonic clock.
//!
//! A timer starts when this replica sees the renewal applied, which is after it was sent. So it can
//! only measure less time than has passed, whatever wall clocks do. Every replica keeps timers, so
//! a new leader continues with its own, and elections cannot keep a lease alive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use state::summary::{LeaseKey, RenewalCursor, Summary};

/// The time left of a long lease is stored at least this often, so that a restart or a move adds no
/// more than this to it.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// One timer for each lease of a group.
#[derive(Default)]
pub(super) struct Timers {
    cursor: RenewalCursor,
    timers: BTreeMap<LeaseKey, Timer>,
    by_deadline: BTreeSet<(Instant, LeaseKey)>,
}

struct Timer {
    renewal: u64,
    started: Instant,
    deadline: Instant,
}

impl Timers {
    /// Starts a timer for each new renewal, and drops the fired timers of leases that are gone.
    pub(super) fn observe(&mut self, summary: &Summary) {
        let started = Instant::now();
        for (key, renewal) in summary.renewed(&mut self.cursor) {
            if self.timers.get(&key).is_some_and(|timer| timer.renewal == renewal.id) {
                continue;
            }
            self.remove(key);
            let deadline =
                started + Duration::from_millis(renewal.remaining_ms).min(CHECKPOINT_INTERVAL);
            self.timers.insert(key, Timer { renewal: renewal.id, started, deadline });
            self.by_deadline.insert((deadline, key));
        }
        let gone =
            self.fired(started).map(|(key, ..)| key).filter(|key| summary.lease(*key).is_none());
        Vec::from_iter(gone).into_iter().for_each(|key| self.remove(key));
    }

    /// The timers that had fired by `now`, each with its renewal id and the milliseconds that it
    /// ran.
    pub(super) fn fired(&self, now: Instant) -> impl Iterator<Item = (LeaseKey, u64, u64)> {
        let fired = self.by_deadline.iter().take_while(move |(deadline, _)| *deadline <= now);
        fired.filter_map(move |(_, key)| {
            let timer = self.timers.get(key)?;
            Some((*key, timer.renewal, u64::try_from((now - timer.started).as_millis()).ok()?))
        })
    }

    fn remove(&mut self, key: LeaseKey) {
        if let Some(timer) = self.timers.remove(&key) {
            self.by_deadline.remove(&(timer.deadline, key));
        }
    }
}
