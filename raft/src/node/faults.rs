//! Decides what a storage fault does to the process.
//!
//! The process never goes on, because it no longer knows what is on the disk. After a full disk or
//! a failed check, the node restarts itself: a start waits for space, verifies all data, and
//! [repairs](crate::repair) what is damaged. Any other fault stops it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api::GroupId;
use disk::Fault;
use state::store::OnFault;

use super::repairs::{Part, Repairs};
use super::{Fatal, Options, World};
use crate::host::clock::Clock;
use crate::host::storage::{OnDiskFloor, StorageOptions};

/// Receives the storage faults of one node.
pub(crate) struct Faults {
    data: PathBuf,
    options: StorageOptions,
    clock: Arc<dyn Clock>,
    on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
    has_failed: AtomicBool,
    pub(crate) repairs: Repairs,
}

impl Faults {
    pub(super) fn new(options: &Options, world: &World) -> Result<Arc<Self>, Fault> {
        Ok(Arc::new(Self {
            data: options.data.clone(),
            options: options.storage,
            clock: Arc::clone(&world.clock),
            on_fatal: Arc::clone(&world.on_fatal),
            has_failed: AtomicBool::new(false),
            repairs: Repairs::load(&options.data)?,
        }))
    }

    /// Returns a callback that ends the process.
    pub(crate) fn reporter(self: &Arc<Self>) -> impl Fn(&Fault) + Send + Sync + use<> {
        let faults = Arc::clone(self);
        move |fault| (faults.on_fatal)(faults.fatal_of(fault))
    }

    /// Returns the callback for a group's damaged snapshots, if they may be deleted.
    pub(crate) fn snapshot_reporter(self: &Arc<Self>, gid: GroupId) -> Option<OnFault> {
        let faults = Arc::clone(self);
        let report = move |fault: &Fault| {
            let part = Part::Snapshot(gid);
            if let Err(why) = faults.begin_repair(part, fault.without_advice()) {
                (faults.on_fatal)(Fatal::Fault(why));
            } else if let Err(fault) = faults.repairs.finish(part) {
                faults.reporter()(&fault);
            }
        };
        self.options.auto_repair.then(|| Arc::new(report) as OnFault)
    }

    /// Returns how the process ends after this fault. Blocks to record damage.
    pub(crate) fn fatal_of(&self, fault: &Fault) -> Fatal {
        self.record_failure();
        if fault.is_disk_full() && self.options.on_disk_floor == OnDiskFloor::Wait {
            return Fatal::Restart(fault.to_string());
        }
        let Some(part) = self.repairable_part(fault) else {
            return Fatal::Fault(fault.to_string());
        };
        match self.begin_repair(part, fault.without_advice()) {
            Ok(()) => Fatal::Restart(fault.without_advice()),
            Err(why) => Fatal::Fault(why),
        }
    }

    /// Keeps the stop of this process from counting as clean.
    pub(super) fn record_failure(&self) {
        self.has_failed.store(true, Ordering::SeqCst);
    }

    /// Whether this process has had a fault. It may still be stopped before that ends it.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::SeqCst)
    }

    /// Returns the part that has failed a check, if this node repairs such damage.
    pub(crate) fn repairable_part(&self, fault: &Fault) -> Option<Part> {
        let may_repair = self.options.auto_repair && fault.is_corruption();
        Part::from_path(&fault.path, &self.data).filter(|_| may_repair)
    }

    /// Records damage. The error is the message with which the node must stop instead.
    pub(crate) fn begin_repair(&self, part: Part, cause: String) -> Result<(), String> {
        let begun = self.repairs.begin(part, cause.clone(), self.clock.wall_ms());
        begun.map_err(|why| format!("{cause}; {why}"))
    }
}
