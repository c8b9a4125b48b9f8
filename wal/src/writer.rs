//! The log writer, which commits the operations of many groups with one sync.
//!
//! One writer serves all groups of a node. In each turn it takes all queued operations up to the
//! batch limits, applies them as one durable batch, raises the groups' watermarks, and then runs
//! the callbacks in the order the operations were accepted. While one batch syncs, the next one
//! accumulates.
//!
//! Entries of several groups often arrive a moment apart. If the first were synced alone, the
//! others would wait for two syncs. So after being idle, the writer waits for as many
//! operations as arrived together the last time. It waits half a sync at most: any longer would
//! cost the first operation more than the others gain.
//!
//! On a node, the writer runs on the thread `wal`. In a simulation, the simulator runs its turns.
//!
//! # Invariants
//!
//! This module upholds the crate's invariants W1, W2, W5 and W6.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use api::GroupId;
use disk::Fault;
use failpoints::{CrashPoint, InjectedBug};
use parking_lot::Mutex;
use runtime::meter::{DurationHistogram, SizeHistogram};

use crate::flushed::Flushed;
use crate::identity;
use crate::key::Key;
use crate::queue::{Op, Queue, Taken};
use crate::slow_syncs::SlowSyncs;
use crate::stop::Stop;
use crate::store::{Change, Store, Table};

/// The longest that a batch waits for more operations, however slow the disk is.
const GATHER_MAX: Duration = Duration::from_millis(1);

/// How many changes the injected bug `AckBeforeSync` keeps in memory.
const UNSYNCED_MAX: usize = 64;

/// The state shared by the writer, the logs and their readers.
pub(crate) struct Shared {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) queue: Queue,
    pub(crate) watermarks: Mutex<BTreeMap<GroupId, Flushed>>,
    /// How long each batch took to write and sync.
    pub(crate) sync: DurationHistogram,
    /// Held only to record a sync or to read the result.
    pub(crate) slow_syncs: Mutex<SlowSyncs>,
    /// How many entries each batch held.
    pub(crate) entries: SizeHistogram,
    /// Whether a close leaves out the marker of a clean shutdown.
    pub(crate) stays_unclean: AtomicBool,
    pub(crate) on_fault: Box<dyn Fn(&Fault) + Send + Sync>,
}

/// Takes batches off the queue and makes them durable.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    /// Pending deletions, at most one per group. Each batch deletes one slice of the first.
    sweeps: VecDeque<Sweep>,
    purge_slice: u64,
    /// How many operations arrived together after the last idle period: those in the first batch,
    /// plus those that arrived during its sync.
    together: usize,
    /// How many operations were still queued after the last batch was written.
    left_waiting: usize,
    /// How long the last sync took.
    synced_in: Duration,
    /// Changes that the injected bug `AckBeforeSync` has acknowledged but not written.
    unsynced: Vec<Change>,
}

/// Purged entries still to be deleted. The purge is durable, so the deletion can go on while
/// the group is closed and reopened.
struct Sweep {
    gid: GroupId,
    left: RangeInclusive<u64>,
}

/// The result of one turn of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The writer processed a batch.
    Worked,
    /// There was nothing to write.
    Idle,
    /// The log is closed or has failed, so there will be no further turn.
    Over,
}

impl Shared {
    /// Stops all logs because of a fault. Only the first fault is reported.
    pub(crate) fn fail(&self, fault: Fault) -> Stop {
        let fault = Arc::new(fault);
        let stop = Stop::Faulted(Arc::clone(&fault));
        let is_first = self.queue.stop(stop.clone());
        let first = self.queue.stopped().unwrap_or_else(|| stop.clone());

        // A shrink or a scrub that fails closes the store, so the writer's echo may arrive first.
        let follows_echo = matches!(&first, Stop::Faulted(first) if first.is_echo());
        if fault.is_echo() || !(is_first || follows_echo) {
            return first;
        }
        tracing::error!(%fault, "stopping the log after a storage fault");
        (self.on_fault)(&fault);
        self.stop_watermarks();
        stop
    }

    pub(crate) fn stop_watermarks(&self) {
        self.watermarks.lock().values().for_each(|watermark| watermark.stop());
    }
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, purge_slice: u64) -> Self {
        let purge_slice = purge_slice.max(1);
        Self {
            shared,
            sweeps: VecDeque::new(),
            purge_slice,
            together: 1,
            left_waiting: 0,
            synced_in: Duration::ZERO,
            unsynced: Vec::new(),
        }
    }

    /// Runs turns until the queue is closed or a fault stops it.
    pub(crate) fn run(mut self) {
        let _guard = PanicGuard { shared: Arc::clone(&self.shared) };
        while self.turn(true) != Turn::Over {}
    }

    /// Takes and writes one batch. Blocks for one if `wait` is set and nothing is left to sweep.
    pub(crate) fn turn(&mut self, wait: bool) -> Turn {
        let wait = wait && self.sweeps.is_empty();
        if wait && self.left_waiting == 0 {
            self.shared.queue.gather(self.together, GATHER_MAX.min(self.synced_in / 2));
        }
        match self.shared.queue.take(wait) {
            Taken::Batch(ops, piggybacked) => self.write(ops, piggybacked),
            Taken::Nothing if self.sweeps.is_empty() => Turn::Idle,
            Taken::Nothing => self.write(Vec::new(), Vec::new()),
            Taken::Closing(piggybacked) => self.close(piggybacked),
            Taken::Stopped(stop, ops) => {
                reject(ops, &stop);
                Turn::Over
            }
        }
    }

    fn write(&mut self, mut ops: Vec<Op>, piggybacked: Vec<Change>) -> Turn {
        let mut changes: Vec<Change> =
            ops.iter_mut().flat_map(|op| mem::take(&mut op.changes)).collect();
        changes.extend(piggybacked);
        let slice = self.next_slice();
        let sweeps = slice.is_some();
        changes.extend(slice);
        if InjectedBug::AckBeforeSync.is_active() {
            changes = self.hold_back(changes);
        }

        let applied = self.apply(&changes);
        self.count_arrivals(ops.len());
        if let Err(fault) = applied
            && !InjectedBug::GoOnAfterFailedSync.is_active()
        {
            let stop = self.shared.fail(fault);
            reject(ops, &stop);
            return Turn::Worked;
        }

        if sweeps {
            CrashPoint::SliceDeleted.reached();
        }
        if ops.iter().any(|op| op.sweep.is_some()) {
            CrashPoint::PurgeMarked.reached();
        }

        // Only a synced batch is reported (W1), and watermarks rise before callbacks run (W2).
        self.publish(&ops);
        for op in ops {
            op.finish(Ok(()));
        }
        Turn::Worked
    }

    /// Counts the operations that arrived with this batch or during its sync. Runs before the
    /// callbacks, so that operations which they cause are not counted.
    fn count_arrivals(&mut self, ops: usize) {
        let waiting = self.shared.queue.finish_batch();
        if self.left_waiting == 0 {
            self.together = ops + waiting;
        }
        self.left_waiting = waiting;
    }

    fn apply(&mut self, changes: &[Change]) -> Result<(), Fault> {
        if changes.is_empty() {
            // Nothing to sync: earlier batches already made all preceding operations durable.
            return Ok(());
        }
        let started = Instant::now();
        CrashPoint::LogWriting.reached();
        self.shared.store.apply(changes)?;
        CrashPoint::LogSynced.reached();
        self.synced_in = started.elapsed();
        self.shared.sync.record(self.synced_in);
        self.shared.slow_syncs.lock().record(self.synced_in, started);
        let is_entry = |change: &&Change| matches!(change, Change::Put { table: Table::Log, .. });
        self.shared.entries.record(changes.iter().filter(is_entry).count());
        Ok(())
    }

    /// The injected bug `AckBeforeSync`: delays changes, and returns those to write now.
    fn hold_back(&mut self, mut changes: Vec<Change>) -> Vec<Change> {
        self.unsynced.append(&mut changes);
        let is_due = self.unsynced.len() >= UNSYNCED_MAX;
        if is_due { mem::take(&mut self.unsynced) } else { Vec::new() }
    }

    /// Raises all watermarks of the batch before its first callback runs (W2).
    fn publish(&mut self, ops: &[Op]) {
        for op in ops {
            if let Some(reached) = op.reached {
                op.owner.watermark.raise(reached);
            }
            if op.ends_sweep {
                self.sweeps.retain(|sweep| sweep.gid != op.owner.gid);
            }
            if let Some(sweep) = &op.sweep {
                self.add_sweep(op.owner.gid, sweep.clone());
            }
        }
    }

    fn add_sweep(&mut self, gid: GroupId, added: RangeInclusive<u64>) {
        let Some(sweep) = self.sweeps.iter_mut().find(|sweep| sweep.gid == gid) else {
            self.sweeps.push_back(Sweep { gid, left: added });
            return;
        };
        let start = *sweep.left.start().min(added.start());
        let end = *sweep.left.end().max(added.end());
        sweep.left = start..=end;
    }

    /// Returns the deletion of the next slice of purged entries. Groups take turns.
    fn next_slice(&mut self) -> Option<Change> {
        let mut sweep = self.sweeps.pop_front()?;
        let gid = sweep.gid;
        let (start, end) = sweep.left.clone().into_inner();
        let slice_end = end.min(start.saturating_add(self.purge_slice - 1));
        if slice_end < end {
            sweep.left = slice_end + 1..=end;
            self.sweeps.push_back(sweep);
        }
        let from = Key::entry(gid, start);
        let to = Key::entry(gid, slice_end);
        Some(Change::Delete { table: Table::Log, from, to })
    }

    /// Writes the last piggybacked changes and the clean shutdown marker, once the queue is empty.
    fn close(&mut self, piggybacked: Vec<Change>) -> Turn {
        let mut changes = mem::take(&mut self.unsynced);
        changes.extend(piggybacked);
        if !self.shared.stays_unclean.load(Ordering::SeqCst) {
            changes.push(identity::clean_marker());
        }
        match self.shared.store.apply(&changes) {
            Ok(()) => {
                CrashPoint::LogMarkedClean.reached();
                self.shared.queue.stop(Stop::Closed);
                self.shared.stop_watermarks();
            }
            Err(fault) => {
                let _stop = self.shared.fail(fault);
            }
        }
        Turn::Over
    }
}

fn reject(ops: Vec<Op>, stop: &Stop) {
    for op in ops {
        op.finish(Err(stop.clone().into()));
    }
}

/// Turns a panic of the writer thread into a fault. Without it, every caller would wait forever.
struct PanicGuard {
    shared: Arc<Shared>,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        let path = self.shared.store.path();
        let fault = Fault::internal("write log", path, "the writer panicked");
        let stop = self.shared.fail(fault);
        if let Taken::Stopped(_, ops) = self.shared.queue.take(false) {
            reject(ops, &stop);
        }
    }
}

#[cfg(test)]
mod tests;
