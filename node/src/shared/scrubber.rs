//! Verifies stored data in the background, to find damage that no read would notice.
//!
//! One task per node rereads everything in a loop: the log, then each group's state and snapshots.
//! The steps of a pass ([`wal::scrub`], [`state::scrub`]) are spread evenly over a part of the
//! scrub window. Only the first pass after a kill runs at full speed, because damage may have
//! caused the crash. Damage is a storage fault, which [`faults`](super::faults) handles. A step
//! that cannot reach the disk is repeated.
//!
//! A pass reads the device, because the page cache would hide its damage until the next reboot.
//!
//! # Invariants
//!
//! * S1: all data that a node serves was verified within the window: when it was opened, by a
//!   pass, or by an [earlier process](super::last_check).
//!
//! # Limits
//!
//! One step runs at a time, on the blocking pool.

use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use disk::environment::DATA_FILE;
use disk::{Fault, blocking, device};
use raft::group::view::Cluster;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};
use tokio::time::{Instant, sleep, sleep_until};
use wal::Stop;
use wal::scrub::Pass as LogPass;

use crate::shared::Node;

/// The last complete pass began up to two passes ago. With this many in a window, that is recent
/// enough for a restart, unless the steps themselves take a twentieth of the window.
const PASSES_PER_WINDOW: u32 = 5;

/// The minimum pause between two steps, however short the window is.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The least time before the steps are counted again, or one is repeated.
const RETRY: Duration = Duration::from_secs(1);

/// How long a step may fail to reach the disk before that is a fault (S1). This is longer than the
/// failover of a storage network takes.
const OUTAGE_MAX: Duration = Duration::from_secs(300);

/// Scrubs until damage is found. The log or the state reports the fault itself.
pub(crate) async fn run(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    warn_without_direct_io(&node).await;

    loop {
        let started = Instant::now();
        let before = node.scrubbed.lock().rows;
        let started_ms = node.wall_ms();
        let Some(()) = pass(&node, &cluster, &wal).await else { return };

        let rows = {
            let mut metrics = node.scrubbed.lock();
            metrics.last_pass_ms = Some(node.wall_ms());
            metrics.passes += 1;
            metrics.rows - before
        };
        tracing::info!(rows, seconds = started.elapsed().as_secs(), "scrub pass finished");
        node.checked_ms.send_replace(Some(started_ms));

        // A pass skips empty shards, so it may end long before its time.
        sleep_until(started + node.options.storage.scrub_window / PASSES_PER_WINDOW).await;
    }
}

async fn warn_without_direct_io(node: &Node) {
    // The log and the states may be on different file systems.
    let data = &node.options.data;
    let folders = [data.join(LOG_FOLDER), data.join(STATE_FOLDER).join(GroupId::META.to_string())];
    let find = || folders.into_iter().find(|path| device::lacks_direct_io(&path.join(DATA_FILE)));

    if let Ok(Some(folder)) = blocking::run(find).await {
        tracing::warn!(
            path = %folder.display(),
            "the file system has no direct I/O, so the page cache can hide damage from the scrubber"
        );
    }
}

/// Verifies everything once. Returns `None` after a fault.
async fn pass(node: &Node, cluster: &Cluster, wal: &wal::Wal) -> Option<()> {
    let is_urgent = node.checked_ms.borrow().is_none();
    let window = if is_urgent { Duration::ZERO } else { node.options.storage.scrub_window };
    let mut pacer = Pacer { window, cluster, wal, pause: None };
    let mut outage = Outage::default();

    let may_repair = node.options.storage.auto_repair;
    let mut pass = if may_repair { LogPass::repairing() } else { LogPass::default() };
    while !pass.is_over() {
        pacer.wait().await?;
        let wal = wal.clone();
        let (read, next) = blocking::run(move || (wal.scrub(&mut pass), pass)).await.ok()?;
        pass = next;
        match read {
            Ok(rows) => outage.record_step(node, rows),
            Err(Stop::Faulted(fault)) => outage.wait(node, &fault).await?,
            Err(Stop::Closed) => return None,
        }

        if let Some(damage) = pass.take_repaired() {
            let faults = Arc::clone(&node.faults);
            blocking::run(move || faults.record_rewrite(damage)).await.ok()?;
        }
    }

    for gid in cluster.gids() {
        let mut pass = state::scrub::Pass::default();
        while !pass.is_over() {
            pacer.wait().await?;
            let Ok(group) = cluster.group(gid) else { break };
            let store = group.store.clone();
            let (read, next) = blocking::run(move || (store.scrub(&mut pass), pass)).await.ok()?;
            if group.is_closed() {
                break;
            }
            pass = next;
            match read {
                Ok(rows) => outage.record_step(node, rows),
                Err(fault) => outage.wait(node, &fault).await?,
            }
        }
    }
    Some(())
}

/// Since when the current step has failed to reach the disk.
#[derive(Default)]
struct Outage(Option<Instant>);

impl Outage {
    fn record_step(&mut self, node: &Node, rows: u64) {
        node.scrubbed.lock().rows += rows;
        if self.0.take().is_some() {
            tracing::info!("the scrubber reaches the disk again");
        }
    }

    /// Waits until a failed step may be repeated. Returns `None` if the process ends instead.
    async fn wait(&mut self, node: &Node, fault: &Fault) -> Option<()> {
        if !fault.is_transport_error() {
            return None;
        }
        if self.0.is_none() {
            tracing::warn!(%fault, "the scrubber cannot reach the disk; trying again");
        }

        let since = *self.0.get_or_insert_with(Instant::now);
        if since.elapsed() >= OUTAGE_MAX {
            node.fault(fault);
            return None;
        }
        sleep(RETRY).await;
        Some(())
    }
}

/// Spreads the steps of a pass over its share of the window.
struct Pacer<'a> {
    window: Duration,
    cluster: &'a Cluster,
    wal: &'a wal::Wal,
    /// The pause between steps, and when it was computed.
    pause: Option<(Duration, Instant)>,
}

impl Pacer<'_> {
    /// Waits for the next step. The steps are counted again and again, because a new node begins
    /// its first pass before it has any shards.
    async fn wait(&mut self) -> Option<()> {
        if self.pause.is_none_or(|(_, computed_at)| computed_at.elapsed() >= RETRY) {
            let steps = steps(self.cluster, self.wal).await?;
            self.pause = Some((pace(self.window, steps), Instant::now()));
        }

        sleep(self.pause?.0).await;
        Some(())
    }
}

/// Estimates the number of steps in a full pass.
async fn steps(cluster: &Cluster, wal: &wal::Wal) -> Option<u64> {
    loop {
        let wal = wal.clone();
        let view = cluster.view();
        let count = move || {
            let states = view.groups.values().map(|group| group.store.scrub_steps());
            states.sum::<Result<u64, _>>().map(|states| states + wal.scrub_steps())
        };
        match blocking::run(count).await.ok()? {
            Ok(steps) => return Some(steps),
            Err(_closed) => sleep(RETRY).await,
        }
    }
}

/// Returns the pause between steps that makes `steps` of them take one pass's share of the window.
fn pace(window: Duration, steps: u64) -> Duration {
    let steps = u32::try_from(steps.max(1)).unwrap_or(u32::MAX);
    (window / PASSES_PER_WINDOW / steps).max(PAUSE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_passes_fill_most_of_half_of_the_window() {
        let day = Duration::from_secs(86_400);
        for steps in [1, 7, 1_100, 50_000] {
            let spent = 2 * pace(day, steps) * u32::try_from(steps).unwrap();
            assert!(spent < day / 2 && spent > day / 3, "{steps}: {spent:?}");
        }
        assert_eq!(pace(Duration::from_millis(5), 1_000), PAUSE_MIN);
        assert_eq!(pace(day, 0), day / 5);
    }
}
