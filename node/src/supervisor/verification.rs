//! Decides which states a start verifies, and records the checks that spare the next one.
//!
//! After a fault, the page cache may hide damage on the disk, or have writes that never reached it.
//! Such a start verifies what the device has.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use api::GroupId;
use disk::environment::DATA_FILE;
use disk::{Fault, device, pages};
use raft::group::view::Cluster;
use raft::host::storage::{LOG_FOLDER, blocking, state_folders};

use crate::repair;
use crate::shared::Node;
use crate::shared::last_check::{LastCheck, Phase};
use crate::shared::repairs::Part;

/// Returns the groups whose states are still verified. Call this before any file is opened.
pub(super) async fn verified_groups(node: &Node) -> BTreeSet<GroupId> {
    let faults = Arc::clone(&node.faults);
    let follows_fault = blocking(move || faults.take_earlier_failure()).await;

    match usable_record(node, follows_fault).await {
        Ok(LastCheck { phase: Phase::Stopped, groups, checked_ms, .. }) => {
            tracing::info!("the last stop was clean; the states open without a check");
            node.checked_ms.send_replace(Some(checked_ms));
            groups
        }
        Ok(LastCheck { phase: Phase::Running, groups, .. }) => {
            tracing::info!("the last process was killed; verifying the states in the background");
            groups
        }
        Err(why) => {
            tracing::info!(why, "verifying all data");
            node.checked_ms.send_replace(Some(node.wall_ms()));
            if (follows_fault || node.options.storage.always_verify)
                && let Err(fault) = bypass_page_cache(node).await
            {
                node.fault(&fault);
            }
            BTreeSet::new()
        }
    }
}

/// Makes the checks of this start read the device.
async fn bypass_page_cache(node: &Node) -> Result<(), Fault> {
    let data = node.options.data.clone();
    let log = data.join(LOG_FOLDER);
    blocking(move || device::evict_files(&log)).await?;

    for (gid, folder) in blocking(move || state_folders(&data)).await {
        // A lost write can leave an old page that passes every check. Only the cache shows that.
        if node.options.storage.auto_repair && node.faults.repairs.is_pending(Part::State(gid)) {
            let file = folder.join(DATA_FILE);
            let checked = blocking(move || pages::check_with_device(&file)).await;
            if let Some(mismatch) = checked.err().filter(Fault::is_mismatch) {
                let _unfinished = repair::state::begin(node, gid, mismatch.without_advice()).await;
            }
        }
        blocking(move || device::evict_files(&folder)).await?;
    }
    Ok(())
}

async fn usable_record(node: &Node, follows_fault: bool) -> Result<LastCheck, &'static str> {
    if node.options.storage.always_verify {
        return Err("storage.always_verify is set");
    }
    if follows_fault || node.faults.repairs.has_pending() {
        return Err("the last process had a fault");
    }
    let record = node.last_check.clone().ok_or("no finished check is recorded")?;

    let data = node.options.data.clone();
    let boot_id = node.machine.clone();
    let now_ms = node.wall_ms();
    let window = node.options.storage.scrub_window;
    blocking(move || {
        record.reason_to_verify(&data, &boot_id, now_ms, window).map_or(Ok(record), Err)
    })
    .await
}

/// Keeps the record current while the node runs, for a start after a kill.
pub(super) async fn keep_record(node: Arc<Node>, cluster: Arc<Cluster>) {
    let mut views = cluster.subscribe();
    let mut checks = node.checked_ms.subscribe();
    let mut recorded = None;

    loop {
        let groups = BTreeSet::from_iter(cluster.view().groups.keys().copied());
        let current = Some((*checks.borrow_and_update(), groups.clone()));
        if recorded != current {
            record(&node, Some(groups), Phase::Running).await;
            recorded = current;
        }

        tokio::select! {
            biased;
            _ = checks.changed() => {}
            _ = views.changed() => {}
        }
    }
}

/// Records that these groups need no check at the next start. Without any, removes the record.
pub(super) async fn record(node: &Node, groups: Option<BTreeSet<GroupId>>, phase: Phase) {
    if node.options.storage.always_verify {
        return;
    }

    let data = node.options.data.clone();
    let boot_id = node.machine.clone();
    let checked_ms = node.checked_ms.borrow().filter(|_| !node.faults.has_failed());
    let write = move || match checked_ms.zip(groups) {
        Some((checked_ms, groups)) => LastCheck::write(&data, boot_id, checked_ms, groups, phase),
        None => LastCheck::remove(&data).map_err(io::Error::from),
    };
    if let Err(error) = blocking(write).await {
        tracing::warn!(%error, "cannot record the last check; the next start may verify all data");
    }
}
