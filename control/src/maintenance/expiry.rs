//! Proposes the expiry of rows and leases when they are due.

use std::time::Duration;

use parking_lot::Mutex;

use api::action::Maintenance;
use api::limits::CLOCK_TOLERANCE_MS;
use api::{Content, Unavailable};
use disk::Fault;
use raft::group::working_clock::WorkingClock;
use state::{Partition, View};

use super::timers::{CHECKPOINT_INTERVAL, Timers};
use super::{COMMANDS_MAX, Maintainer, Served};
use crate::control_loop::{ControlLoop, Step, StepResult};

/// How often the leader checks while its group has TTLs or leases.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// While it works off a backlog, the loop leaves as much time to clients as it takes itself.
const THROTTLE_PERCENT: u32 = 100;

/// How often an idle group with TTLs stores its time while that is ahead of the clocks.
const STORE_TIME_INTERVAL_MS: u64 = 5_000;

/// How long a recently started node leads before it stores what its timers have measured.
const EARLY_CHECKPOINT_AFTER: Duration = Duration::from_secs(1);

/// This replica's current term as the leader.
#[derive(Default)]
struct Reign {
    term: u64,
    checkpoint_at: Option<Duration>,
}

impl Reign {
    /// Returns true once in each term that begins soon after the replica's start. Timers end with
    /// their process, so leaders that keep crashing would otherwise keep every lease.
    fn take_checkpoint(&mut self, term: u64, now: Duration) -> bool {
        if std::mem::replace(&mut self.term, term) != term {
            self.checkpoint_at =
                (now < CHECKPOINT_INTERVAL).then_some(now + EARLY_CHECKPOINT_AFTER);
        }
        self.checkpoint_at.take_if(|at| *at <= now).is_some()
    }
}

impl Maintainer<'_> {
    /// Runs on every replica, because followers time leases too. Only the leader proposes.
    pub(super) async fn run_expiry(self) {
        let timers = Mutex::default();
        let reign = Mutex::default();
        let control_loop = ControlLoop::on_apply(self.group, POLL_INTERVAL);
        control_loop.throttled(THROTTLE_PERCENT).run(|| self.expire(&timers, &reign)).await;
    }

    async fn expire(&self, timers: &Mutex<Timers>, reign: &Mutex<Reign>) -> StepResult {
        let group = self.group;
        let summary = group.read(|view| Ok(view.summary().clone()))?;
        timers.lock().observe(&summary, group.working_clock().now());
        let has_work = summary.lease_count() > 0 || summary.expiries().next().is_some();
        if !has_work || group.leader() != Some(self.cluster.me) {
            return Ok(Step::Parked);
        }
        let now_ms = group.now_ms();
        if summary.expiries().next().is_some() {
            self.store_time(now_ms).await?;
        }

        let clock = group.working_clock();
        let now = clock.now();
        let term = group.leadership.borrow().term;
        if reign.lock().take_checkpoint(term, now) {
            timers.lock().checkpoint(&clock, self.router.node.stall_timeout());
        }

        let due = || {
            group.read(|view| due(view, &mut timers.lock(), &group.working_clock(), now, now_ms))
        };
        // What becomes due meanwhile waits for the next poll, so that steps stay large.
        Ok(Step::after(self.propose(due()?).await? && !due()?.is_empty()))
    }

    /// Proposes an empty entry if one is due. A group that is ahead of the clocks continues from
    /// its last entry after a restart, which would extend its TTLs by the time that it was idle.
    async fn store_time(&self, now_ms: u64) -> Result<(), Unavailable> {
        let idle_ms = now_ms.saturating_sub(self.group.applied.borrow().group_time_ms);
        let lead_ms = now_ms.saturating_sub(self.group.clock_ms());
        if idle_ms >= STORE_TIME_INTERVAL_MS && lead_ms > CLOCK_TOLERANCE_MS {
            self.group.take_step(Content::Commands(Vec::new())).await?;
        }
        Ok(())
    }
}

/// The steps that are due at `now` by the `clock`, which is `now_ms` in group time.
fn due(
    view: &View,
    timers: &mut Timers,
    clock: &WorkingClock,
    now: Duration,
    now_ms: u64,
) -> Result<Vec<(Partition, Maintenance)>, Fault> {
    let summary = view.summary();
    let mut served = Served::new(view);
    let mut steps = Vec::new();

    let fired = timers.fired(now, clock, |key| summary.lease(key));
    // An expiry that is proposed during an outage would commit ahead of the renewals.
    let commands_max = if clock.is_fresh() { COMMANDS_MAX } else { 0 };
    for ((shard, collection, lease), renewal, ms) in fired {
        let partition = Partition { shard, collection };
        if steps.len() == commands_max {
            break;
        } else if served.contains(partition)? {
            steps.push((partition, Maintenance::Elapse { lease, renewal, ms }));
        }
    }

    for (_, partition) in summary.expiries().take_while(|(expiry_ms, _)| *expiry_ms <= now_ms) {
        if steps.len() == 2 * COMMANDS_MAX {
            break;
        } else if served.contains(partition)? {
            steps.push((partition, Maintenance::Expire));
        }
    }
    Ok(steps)
}
