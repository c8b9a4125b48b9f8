//! Measures the sizes of this node's log and states.
//!
//! The sizes are measured once a second and cached, so that a status request never waits for the
//! disk. The status is needed most when the disk has stalled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::ShardSet;
use disk::Fault;
use futures::future::join_all;
use raft::group::view::{Cluster, View};
use space::{Histories, Usage};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::shared::Node;

/// Measures the sizes once a second.
pub(crate) async fn follow(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    loop {
        let measured = Arc::clone(&node);
        let view = cluster.view();
        let wal = wal.clone();
        if disk::blocking::run(move || measure(&measured, &view, &wal)).await.is_err() {
            return;
        }

        // Only a checkpoint shows what writes have taken, and what deletes have freed.
        let next_at = Instant::now() + Duration::from_secs(1);
        if node.space.is_tight() {
            let view = cluster.view();
            let checkpoints = view.groups.values().map(|group| group.store.checkpoint());
            let _reported_by_the_stores = timeout_at(next_at, join_all(checkpoints)).await;
        }
        sleep_until(next_at).await;
    }
}

/// Measures the free space of the node's disk. Blocks on the disk.
pub(crate) fn measure_free_space(node: &Node) -> Result<(), Fault> {
    node.space.record_free(node.world.disk.space(&node.options.data)?.free_bytes);
    Ok(())
}

/// Takes one measurement. Blocks on the disk.
fn measure(node: &Node, view: &View, wal: &wal::Wal) {
    let space = &node.space;
    let mut usage = Usage { log: wal.usage().ok(), ..Usage::default() };
    for (gid, group) in &view.groups {
        group.store.limit_checkpoints(space.checkpoint_bytes_max(view.groups.len()));
        space.count_system_rows(*gid, group.store.take_history_bytes());
        usage.states.extend(group.store.usage().map(|state| (*gid, state)));
        let lease_end_bytes = group.store.view().and_then(|state| state.lease_end_bytes());
        usage.lease_end_bytes += lease_end_bytes.unwrap_or(0);
        if space.is_tight() {
            usage.row_bytes.extend(row_bytes(&group.store).map(|bytes| (*gid, bytes)));
        }
    }

    // The limits on history need both from one moment. The supervisor acts on faults and the floor.
    let _checked_elsewhere = measure_free_space(node);

    let mut histories = Histories::new();
    if space.may_limit_history(&usage) {
        for (gid, group) in &view.groups {
            histories.extend(history_sizes(&group.store).map(|sizes| (*gid, sizes)));
        }
    }
    space.record_usage(usage, &histories);
}

/// Returns about the space that a state's rows take in their pages.
fn row_bytes(store: &state::Store) -> Result<u64, Fault> {
    const ROW_OVERHEAD_BYTES: u64 = 64;
    let size = store.view()?.size(ShardSet::ALL)?;
    Ok(size.bytes + size.rows * ROW_OVERHEAD_BYTES)
}

/// Returns the size of each collection's history in one state.
fn history_sizes(store: &state::Store) -> Result<Vec<u64>, Fault> {
    let state = store.view()?;
    let mut sizes = BTreeMap::new();
    for (state::Partition { shard, collection }, _) in state.summary().oldest_changes() {
        *sizes.entry(collection).or_default() += state.history_bytes(shard, collection)?;
    }
    Ok(sizes.into_values().collect())
}
