//! Makes a node wait, or stop, while its disk is below the floor.

use std::sync::Arc;
use std::time::Duration;

use raft::host::storage::{OnDiskFloor, blocking};
use space::Work;
use tokio::time::{Instant, sleep};

use crate::shared::{Fatal, Node, kept_files, sizes};

/// How often free space is measured.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Opening the data takes about this much: the log's journal is written to its file first.
const OPEN_BYTES: u64 = 4 << 20;

/// A start below the floor waits this long, because it may fail for space and be repeated.
const OPEN_PAUSE: Duration = Duration::from_secs(5);

/// Measures the free space until the node stops.
pub(super) async fn watch(node: Arc<Node>) {
    let mut was_below = false;
    loop {
        // A stalled disk must not block the node's other tasks.
        let measured = Arc::clone(&node);
        let measure = move || sizes::measure_free_space(&measured);
        let Ok(measured) = disk::blocking::run(measure).await else { return };
        if let Err(fault) = measured {
            node.fault(&fault);
        }

        let is_below = !node.space.allows(Work::Delete);
        let free_bytes = node.space.metrics().free_bytes;
        if is_below && node.options.storage.on_disk_floor == OnDiskFloor::Exit {
            (node.world.on_fatal)(Fatal::DiskFull { free_bytes });
        } else if is_below && !was_below {
            tracing::error!(free_bytes, "the disk is out of space or inodes; this node waits");
        } else if was_below && !is_below {
            tracing::info!(free_bytes, "the disk is above its floor again; this node resumes");
        }
        was_below = is_below;
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until opening the data may succeed. The node's own files may have filled the disk, and
/// only an open node shrinks them, so it does not wait to be above the floor.
pub(super) async fn wait_to_open(node: &Node) {
    let started = Instant::now();
    let may_open = || {
        node.options.storage.on_disk_floor == OnDiskFloor::Wait
            && node.space.metrics().free_bytes >= OPEN_BYTES
            && started.elapsed() >= OPEN_PAUSE
    };
    while !node.space.allows(Work::Delete) && !may_open() {
        node.waits_for("waiting for free disk space or inodes".to_owned());
        kept_files::refresh(node).await;
        sleep(POLL_INTERVAL / 4).await;
    }

    while node.options.storage.on_disk_floor == OnDiskFloor::Wait && is_full(node).await {
        node.waits_for("waiting for free disk space: check `df` and any quota".to_owned());
        sleep(OPEN_PAUSE).await;
    }
}

async fn is_full(node: &Node) -> bool {
    let storage = Arc::clone(&node.world.disk);
    let data = node.options.data.clone();
    blocking(move || storage.is_full(&data)).await
}
