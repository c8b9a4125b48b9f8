//! Proposes the expiry of rows and leases when they are due.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::action::Maintenance;
use api::limits::CLOCK_TOLERANCE_MS;
use api::{Content, Unavailable};
use disk::Fault;
use state::View;

use super::timers::Timers;
use super::{COMMANDS_MAX, Maintainer, Partition, Served};
use crate::control_loop::{ControlLoop, Step, StepResult};

/// How often the leader checks while its group has TTLs or leases.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// While it works off a backlog, the loop leaves as much time to clients as it takes itself.
const THROTTLE_PERCENT: u32 = 100;

/// How often an idle group with TTLs stores its time while that is ahead of the clocks.
const STORE_TIME_INTERVAL_MS: u64 = 5_000;

impl Maintainer<'_> {
    /// Runs on every replica, because followers time leases too. Only the leader proposes.
    pub(super) async fn run_expiry(self) {
        let timers = Mutex::new(Timers::new());
        let control_loop = ControlLoop::on_apply(self.group, POLL_INTERVAL);
        control_loop.throttled(THROTTLE_PERCENT).run(|| self.expire(&timers)).await;
    }

    async fn expire(&self, timers: &Mutex<Timers>) -> StepResult {
        let (group, now) = (self.group, Instant::now());
        let summary = group.read(|view| Ok(view.summary().clone()))?;
        timers.lock().observe(&summary);
        let has_work = summary.lease_count() > 0 || summary.expiries().next().is_some();
        if !has_work || group.leader() != Some(self.cluster.me) {
            return Ok(Step::Parked);
        }
        let now_ms = group.now_ms();
        if summary.expiries().next().is_some() {
            self.store_time(now_ms).await?;
        }
        // A lease must not end because its renewals were stuck behind another client's entry.
        let now = now.checked_sub(group.store.stalled_for()).unwrap_or(now);
        let due = || group.read(|view| due(view, &mut timers.lock(), now, now_ms));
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

/// The steps that are due at `now`, which is `now_ms` in group time.
fn due(
    view: &View,
    timers: &mut Timers,
    now: Instant,
    now_ms: u64,
) -> Result<Vec<(Partition, Maintenance)>, Fault> {
    let (summary, mut served, mut steps) = (view.summary(), Served::new(view), Vec::new());
    for ((shard, collection, lease), renewal, ms) in timers.fired(now, |key| summary.lease(key)) {
        if steps.len() == COMMANDS_MAX {
            break;
        } else if served.contains((shard, collection))? {
            steps.push(((shard, collection), Maintenance::Elapse { lease, renewal, ms }));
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
