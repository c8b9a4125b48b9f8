//! Decides what a storage fault does to the process.
//!
//! The process never goes on, because it no longer knows what is on the disk. After a full disk, a
//! failed check or a read that has not reached the disk, the node restarts itself: a start waits
//! for space, verifies all data, and [repairs](crate::repair) what is damaged. Any other fault
//! stops it.
//!
//! The first fault alone decides. Other threads run on while it is recorded, and what they report
//! may be its consequence.

use std::fmt::Display;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api::GroupId;
use disk::Fault;
use raft::host::clock::Clock;
use raft::host::storage::{OnDiskFloor, StorageOptions};
use state::store::OnFault;

use super::repairs::{Part, Repairs};
use super::{Fatal, Options, World};

/// An empty file which says that the last process had a fault, so that the page cache may hide what
/// is on the disk. It need not outlast that cache, so it is never synced.
const FAULTED_FILE: &str = "faulted";

/// Receives the storage faults of one node.
pub(crate) struct Faults {
    data: PathBuf,
    options: StorageOptions,
    clock: Arc<dyn Clock>,
    on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
    has_failed: AtomicBool,
    is_ending: AtomicBool,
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
            is_ending: AtomicBool::new(false),
            repairs: Repairs::load(&options.data)?,
        }))
    }

    /// Returns a callback that ends the process, unless an earlier fault already does.
    pub(crate) fn reporter(self: &Arc<Self>) -> impl Fn(&Fault) + Send + Sync + use<> {
        let faults = Arc::clone(self);
        move |fault| {
            // The store that returns an echo reports its cause itself.
            if !fault.is_echo() {
                faults.end_process(fault, || faults.fatal_of(fault));
            }
        }
    }

    /// Returns `world` with an `on_fatal` that does nothing once an earlier fault ends the process.
    pub(super) fn guard(self: &Arc<Self>, world: World) -> World {
        let faults = Arc::clone(self);
        let on_fatal = move |fatal: Fatal| faults.end_process(&format!("{fatal:?}"), || fatal);
        World { on_fatal: Arc::new(on_fatal), ..world }
    }

    /// Ends the process as `decide` says, if this is the first call.
    fn end_process(&self, cause: &dyn Display, decide: impl FnOnce() -> Fatal) {
        if self.is_ending.swap(true, Ordering::SeqCst) {
            tracing::warn!(%cause, "another fault occurred while the process ends");
            return;
        }

        let fatal = decide();
        if matches!(fatal, Fatal::Fault(_) | Fatal::Restart(_)) {
            self.record_failure();
        }
        (self.on_fatal)(fatal);
    }

    /// Returns the callback for a group's damaged snapshots, if they may be deleted.
    pub(crate) fn snapshot_reporter(self: &Arc<Self>, gid: GroupId) -> Option<OnFault> {
        let faults = Arc::clone(self);
        let report = move |fault: &Fault| {
            let part = Part::Snapshot(gid);
            if let Err(why) = faults.begin_repair(part, fault.without_advice()) {
                faults.end_process(fault, || Fatal::Fault(why));
            } else if let Err(fault) = faults.repairs.finish(part) {
                faults.reporter()(&fault);
            }
        };
        self.options.auto_repair.then(|| Arc::new(report) as OnFault)
    }

    /// Records that the scrubber has rewritten a file of the log. That has lost nothing, so it does
    /// not stop a node that has reached its limit of repairs. Blocks on the disk.
    pub(super) fn record_rewrite(self: &Arc<Self>, damage: String) {
        if let Err(why) = self.begin_repair(Part::Log, damage) {
            tracing::error!("rewrote a file of the log: {why}");
        } else if let Err(fault) = self.repairs.finish(Part::Log) {
            self.reporter()(&fault);
        }
    }

    /// Returns how the process ends after this fault. Blocks to record damage.
    pub(crate) fn fatal_of(&self, fault: &Fault) -> Fatal {
        self.record_failure();
        let may_be_full = fault.is_disk_full() || fault.follows_failed_commit();
        let waits_for_space = may_be_full && self.options.on_disk_floor == OnDiskFloor::Wait;
        if waits_for_space || fault.is_transport_error() {
            return Fatal::Restart(fault.to_string());
        }
        if fault.is_held_by_tool() {
            return Fatal::Restart(format!(
                "{fault}; close the mdb_dump or other tool that has it"
            ));
        }
        if fault.is_denied() {
            return Fatal::Denied(fault.to_string());
        }
        if fault.is_out_of_address_space() {
            return Fatal::Misconfigured(format!(
                "{}; the log and each state reserve storage.map_size of address space, so lower \
                 that, or raise `ulimit -v` or the unit's LimitAS",
                fault.without_advice()
            ));
        }

        let Some(part) = self.repairable_part(fault) else {
            return Fatal::Fault(fault.to_string());
        };
        match self.begin_repair(part, fault.without_advice()) {
            Ok(()) => Fatal::Restart(fault.without_advice()),
            Err(why) => Fatal::Fault(why),
        }
    }

    /// Keeps the stop of this process from counting as clean, and makes the next start read the
    /// device.
    pub(super) fn record_failure(&self) {
        if !self.has_failed.swap(true, Ordering::SeqCst) {
            let _disk_may_be_broken = File::create(self.data.join(FAULTED_FILE));
        }
    }

    /// Whether the last process had a fault. Only the first call says so. Blocks on the disk.
    pub(crate) fn take_earlier_failure(&self) -> bool {
        fs::remove_file(self.data.join(FAULTED_FILE)).is_ok()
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

#[cfg(test)]
mod tests;
