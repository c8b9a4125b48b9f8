//! The options for opening a store.

use std::sync::Arc;
use std::time::Duration;

use api::{ClusterId, GroupId, Incarnation};
use disk::Fault;
use space::{Thresholds, Work};

use super::recovery::Marker;
use crate::files::flush::{Flush, LmdbFlush};
use crate::format::system::{FORMAT, Origin};

/// The size of the memory map for tools and tests. A node has the setting `storage.map_size`.
const MAP_BYTES_DEFAULT: usize = 64 << 30;

/// Twice the largest `storage.map_size`, which no state exceeds. This node's own setting is
/// irrelevant, because it must accept a snapshot from a peer with a larger one.
const SNAPSHOT_RAW_BYTES_MAX: u64 = 2 << 40;

/// How long a close waits by default for open views to be dropped. Views are short-lived.
const DRAIN_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// A callback that receives a fault.
pub type OnFault = Arc<dyn Fn(&Fault) + Send + Sync>;

/// Reports how far the group's log is durable on this node.
pub trait LogWatermark: Send + Sync {
    /// Waits until the entry at `index` is flushed. Returns `false` if `timeout` expires first.
    fn wait_until(&self, index: u64, timeout: Duration) -> bool;

    /// The index up to which the log is purged, if any. A snapshot that ends before this index is
    /// useless to a peer.
    fn purged(&self) -> Option<u64> {
        None
    }
}

/// Selects the thread on which the state is changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Driver {
    /// A dedicated thread named `state-<group>`.
    #[default]
    Thread,
    /// The caller's thread. This is deterministic, for simulation.
    Inline,
}

/// The options for opening a store.
#[derive(Clone)]
pub struct OpenOptions {
    /// The cluster the state belongs to.
    pub cluster: ClusterId,
    /// The group the state belongs to.
    pub group: GroupId,
    /// The incarnation of the data directory.
    pub incarnation: Incarnation,
    /// The machine's current boot id, from [`disk::machine::boot_id`].
    pub boot_id: String,
    /// The size of the environment's memory map. A larger map is used if the file nearly fills it.
    pub map_bytes: usize,
    /// Whether the state was verified recently and is unchanged, so that opening it reads little.
    pub is_verified: bool,
    /// The largest unpacked size accepted for a peer's snapshot.
    pub snapshot_raw_bytes_max: u64,
    /// The free disk space that copies of the state respect.
    pub thresholds: Thresholds,
    /// How long a close waits for open views to be dropped.
    pub drain_timeout: Duration,
    /// The thread on which the state is changed.
    pub driver: Driver,
    /// Writes changes to the disk.
    pub flush: Arc<dyn Flush>,
    /// The group's log.
    pub log: Arc<dyn LogWatermark>,
    /// Called once with the first fault, on the thread where it occurs.
    pub on_fault: OnFault,
    /// Called before the scrubber deletes a damaged snapshot. Without it, that damage is a fault.
    pub on_damaged_snapshot: Option<OnFault>,
}

impl OpenOptions {
    /// Creates options with the default sizes and timeout, and a fault handler that logs the fault.
    pub fn new(
        cluster: ClusterId,
        group: GroupId,
        incarnation: Incarnation,
        boot_id: String,
        log: Arc<dyn LogWatermark>,
    ) -> Self {
        Self {
            cluster,
            group,
            incarnation,
            boot_id,
            map_bytes: MAP_BYTES_DEFAULT,
            is_verified: false,
            snapshot_raw_bytes_max: SNAPSHOT_RAW_BYTES_MAX,
            thresholds: Thresholds::default(),
            drain_timeout: DRAIN_TIMEOUT_DEFAULT,
            driver: Driver::default(),
            flush: Arc::new(LmdbFlush),
            log,
            on_fault: Arc::new(|fault| tracing::error!(%fault, "state store failed")),
            on_damaged_snapshot: None,
        }
    }

    /// The free disk space that scratch files must leave.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.thresholds.stops_at(Work::Copy)
    }

    /// Returns the owner that the environment must have.
    pub(crate) fn origin(&self) -> Origin {
        Origin { format: FORMAT, cluster: self.cluster, group: self.group }
    }

    /// Returns the marker for an environment that is not synced yet.
    pub(crate) fn marker(&self) -> Marker {
        Marker {
            cluster: self.cluster,
            group: self.group,
            incarnation: self.incarnation,
            boot_id: self.boot_id.clone(),
            format: FORMAT,
            clean: false,
        }
    }
}
