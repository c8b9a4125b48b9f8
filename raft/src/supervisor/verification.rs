//! Decides which states a start verifies, and records a stop after which the next one need not.
//!
//! After a fault, the page cache may hide damage on the disk, or have writes that never reached it.
//! Such a start verifies what the device has.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::GroupId;
use disk::environment::DATA_FILE;
use disk::{Fault, device, pages};

use crate::host::storage::{LOG_FOLDER, blocking, state_folders};
use crate::node::Node;
use crate::node::last_check::LastCheck;
use crate::node::repairs::Part;
use crate::repair;

/// Returns the groups whose states are still verified. Call this before any file is opened.
pub(super) async fn verified_groups(node: &Node) -> BTreeSet<GroupId> {
    match usable_record(node).await {
        Ok(record) => {
            let groups = record.groups.len();
            tracing::info!(groups, "the last stop was clean; its groups open without a check");
            node.checked_ms.store(record.checked_ms, Ordering::Relaxed);
            record.groups
        }
        Err(why) => {
            tracing::info!(why, "verifying all data");
            node.checked_ms.store(node.wall_ms(), Ordering::Relaxed);
            let faults = Arc::clone(&node.faults);
            let follows_fault = blocking(move || faults.take_earlier_failure()).await;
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

async fn usable_record(node: &Node) -> Result<LastCheck, &'static str> {
    if node.options.storage.always_verify {
        return Err("storage.always_verify is set");
    }
    let record = node.last_check.clone().ok_or("no clean stop is recorded")?;

    let data = node.options.data.clone();
    let boot_id = node.machine.clone();
    let now_ms = node.wall_ms();
    let window = node.options.storage.scrub_window;
    blocking(move || {
        record.reason_to_verify(&data, &boot_id, now_ms, window).map_or(Ok(record), Err)
    })
    .await
}

/// Records that the log and these groups were closed cleanly.
pub(super) async fn record_stop(node: &Node, groups: BTreeSet<GroupId>) {
    if node.options.storage.always_verify || node.faults.has_failed() {
        return;
    }

    let data = node.options.data.clone();
    let boot_id = node.machine.clone();
    let checked_ms = node.checked_ms.load(Ordering::Relaxed);
    let written = blocking(move || LastCheck::write(&data, boot_id, checked_ms, groups)).await;
    if let Err(fault) = written {
        tracing::warn!(%fault, "cannot record the clean stop; the next start verifies all data");
    }
}
