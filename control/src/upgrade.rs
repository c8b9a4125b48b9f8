//! Decides when the cluster version rises after an upgrade.
//!
//! The rise closes the way back to the previous release, so it waits for an operator or for
//! `cluster.finish_upgrade_after`. Until then the cluster stays in the state that every rolling
//! upgrade passes through, and so nothing has to be converted back.
//!
//! Each node measures the wait in memory, and the meta group's leader acts on its own measurement.
//! A restart begins that node's wait again, which can only keep the way back open for longer.
//!
//! # Invariants
//!
//! * UPGRADE-2: The version rises above that of the previous release only after the wait or at an
//!   operator's request, and only while every node responds and supports it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::cluster::{FinishedUpgrade, OpenUpgrade};
use api::service::{Call, RequestError};
use api::topology::TopologyChange;
use api::version::{PREVIOUS_RELEASE, latest};
use node::{Node, Router};
use raft::group::view::Cluster;

use crate::control_loop::{Step, StepResult};

/// The time for which all nodes have supported a version that the cluster does not use yet.
#[derive(Default)]
pub(crate) struct UpgradeWait {
    /// The planner writes it, and status requests read it.
    since: Mutex<Option<Instant>>,
}

impl UpgradeWait {
    /// Starts or cancels the wait, according to the nodes' latest responses.
    pub(crate) fn observe(&self, cluster: &Cluster) {
        let view = cluster.view();
        let mut since = self.since.lock();
        if view.topology.cluster_version >= latest() {
            *since = None;
            return;
        }

        let responses = view.peers.values().map(|peer| peer.contact.last_response());
        let supported: Vec<_> = responses.map(|hello| Some(hello?.level)).collect();
        *since = wait_start(*since, &supported, Instant::now());
    }

    /// Raises the cluster version if that is due. Only the meta group's leader calls this.
    pub(crate) async fn raise_if_due(&self, router: &Router, cluster: &Cluster) -> StepResult {
        let is_over = self.time_left(&router.node) == Some(Duration::ZERO);
        if !is_over || !cluster.outdated(latest()).is_empty() {
            return Ok(Step::Idle);
        }
        router.change(cluster, TopologyChange::RaiseTo(latest())).await.map(Step::after)
    }

    /// Describes the wait for operators, if there is one.
    pub(crate) fn report(&self, node: &Node, cluster: &Cluster) -> Option<OpenUpgrade> {
        if cluster.topology().cluster_version >= latest() || self.since.lock().is_none() {
            return None;
        }

        let mut upgrade = OpenUpgrade::default();
        PREVIOUS_RELEASE.clone_into(&mut upgrade.previous_release);
        upgrade.finishes_ms = self.time_left(node).map(|left| {
            let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            node.wall_ms().saturating_add(left_ms)
        });
        Some(upgrade)
    }

    /// Returns `None` if the wait has not begun, or if only an operator can end it.
    fn time_left(&self, node: &Node) -> Option<Duration> {
        let waited = self.since.lock().as_ref()?.elapsed();
        Some(node.options.finish_upgrade_after?.saturating_sub(waited))
    }
}

/// Returns since when all nodes have supported the latest version. `supported` has the version in
/// each peer's last response, however old it is, so that only going back cancels the wait.
fn wait_start(since: Option<Instant>, supported: &[Option<u32>], now: Instant) -> Option<Instant> {
    if supported.iter().flatten().any(|version| *version < latest()) {
        None
    } else if supported.contains(&None) {
        since
    } else {
        since.or(Some(now))
    }
}

/// Ends the wait at an operator's request, or only checks that it could.
pub(crate) async fn finish(
    router: &Router,
    call: Call,
    dry_run: bool,
) -> Result<FinishedUpgrade, RequestError> {
    let cluster = router.node.cluster()?;
    let begun = Instant::now();
    let mut finished = FinishedUpgrade::default();
    finished.previous_level = router.topology(&cluster, call.clone()).await?.cluster_version;
    finished.level = latest();
    finished.dry_run = dry_run;
    if finished.previous_level == latest() {
        return Ok(finished);
    }

    // A node may have been stopped just now, in order to go back.
    router.node.greet_all().await;
    cluster.check_supported(latest())?;

    if !dry_run {
        let call = Call { timeout: call.timeout.saturating_sub(begun.elapsed()), ..call };
        router.meta_write(&cluster, call, TopologyChange::RaiseTo(latest())).await?;
        tracing::info!(cluster_version = latest(), "finished the upgrade");
    }
    Ok(finished)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_begins_when_all_nodes_are_upgraded_and_only_an_old_node_cancels_it() {
        let earlier = Instant::now();
        let now = earlier + Duration::from_secs(60);
        let new = Some(latest());
        let old = Some(latest() - 1);
        let never_seen = None;

        assert_eq!(wait_start(None, &[new, old], now), None);
        assert_eq!(wait_start(None, &[new, never_seen], now), None);
        assert_eq!(wait_start(None, &[new, new], now), Some(now));
        assert_eq!(wait_start(None, &[], now), Some(now));

        assert_eq!(wait_start(Some(earlier), &[new, new], now), Some(earlier));
        assert_eq!(wait_start(Some(earlier), &[new, never_seen], now), Some(earlier));
        assert_eq!(wait_start(Some(earlier), &[never_seen, old], now), None);
    }
}
