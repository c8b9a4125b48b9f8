//! Measures the sizes of this node's log and states.
//!
//! The sizes are measured once a second and cached, so that a status request never waits for the
//! disk. The status is needed most when the disk has stalled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;

use crate::group::view::{Cluster, View};
use crate::node::Node;

/// One measurement. Sizes that could not be measured are absent.
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    pub(super) log: Option<u64>,
    /// The size of each state, in bytes.
    pub states: BTreeMap<GroupId, u64>,
}

/// Measures the sizes once a second.
pub(crate) async fn follow(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    loop {
        let (view, wal) = (cluster.view(), wal.clone());
        let Ok(sizes) = disk::blocking::run(move || measure(&view, &wal)).await else { return };
        if let (Some(log), Some(fullest)) = (sizes.log, sizes.states.values().max()) {
            node.space.maps.record_used(log, *fullest);
        }
        *node.sizes.lock() = sizes;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Takes one measurement. Blocks on the disk, and on any state that a snapshot is replacing.
fn measure(view: &View, wal: &wal::Wal) -> Sizes {
    let states = view.groups.values();
    let states = states.filter_map(|group| Some((group.gid, group.store.used_bytes().ok()?)));
    Sizes { states: states.collect(), log: wal.metrics().used_bytes }
}
