//! Decides what a storage fault does to the process.
//!
//! The process never goes on, because it no longer knows what is on the disk. If a new start can
//! recover, the node restarts itself. Otherwise it stops.

use std::sync::Arc;

use disk::Fault;

use super::{Fatal, Options, World};
use crate::host::storage::OnDiskFloor;

/// Receives the storage faults of one node.
pub(crate) struct Faults {
    on_disk_floor: OnDiskFloor,
    on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
}

impl Faults {
    pub(super) fn new(options: &Options, world: &World) -> Arc<Self> {
        let on_disk_floor = options.storage.on_disk_floor;
        Arc::new(Self { on_disk_floor, on_fatal: Arc::clone(&world.on_fatal) })
    }

    /// Returns a callback that ends the process.
    pub(crate) fn reporter(self: &Arc<Self>) -> impl Fn(&Fault) + Send + Sync + use<> {
        let faults = Arc::clone(self);
        move |fault| (faults.on_fatal)(faults.fatal_of(fault))
    }

    /// Returns how the process ends after this fault.
    pub(crate) fn fatal_of(&self, fault: &Fault) -> Fatal {
        if fault.is_disk_full() && self.on_disk_floor == OnDiskFloor::Wait {
            return Fatal::Restart(fault.to_string());
        }
        Fatal::Fault(fault.to_string())
    }
}
