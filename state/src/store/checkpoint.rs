//! Writes a frozen layer to LMDB in one synced commit, while later entries are applied.
//!
//! A commit that fails leaves the previous one whole. So a checkpoint that finds the disk full
//! keeps its layer, and tries again until there is space.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use disk::fault::OrFault;
use disk::{Environment, Fault};
use failpoints::CrashPoint;
use parking_lot::Mutex;
use runtime::meter::WorkMeter;
use tokio::sync::watch;

use super::gate::Commit;
use super::{Driver, Shared};
use crate::format::system::{self, AppliedPosition};
use crate::overlay::{Finished, Layer, RwTxn};

/// How long a checkpoint waits for the log before it checks whether to stop, and logs a warning.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two attempts on a full disk.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A sync reports no progress. It counts as advancing for as long as it would take at this rate,
/// which is a thousand scattered pages a second.
const SYNC_BYTES_PER_MS_MIN: usize = 4 << 10;

/// A layer that is ready to be written.
pub(super) struct Checkpoint {
    pub(super) layer: Arc<Layer>,
    pub(super) position: AppliedPosition,
    /// An estimate of the pages that it writes.
    pub(super) dirty_bytes: usize,
}

enum Running {
    Thread(JoinHandle<Result<(), Fault>>),
    /// An inline store writes the checkpoint as a later step.
    Deferred(Checkpoint),
}

/// Runs the checkpoints of one store, one at a time.
pub(crate) struct Checkpointer {
    /// The position that survives a power loss.
    pub(super) durable: watch::Sender<AppliedPosition>,
    /// Held for each commit, and by a copy until it has started.
    pub(super) committing: Mutex<()>,
    /// Only the state thread takes this lock.
    running: Mutex<Option<Running>>,
    is_cancelled: AtomicBool,
    waits_for_space: AtomicBool,
    work: WorkMeter,
    /// Until when the running sync counts as advancing. Held only to copy it.
    advances_until: Mutex<Option<Instant>>,
}

impl Checkpointer {
    pub(super) fn new(durable: AppliedPosition) -> Self {
        Self {
            durable: watch::Sender::new(durable),
            committing: Mutex::default(),
            running: Mutex::default(),
            is_cancelled: AtomicBool::default(),
            waits_for_space: AtomicBool::default(),
            work: WorkMeter::default(),
            advances_until: Mutex::default(),
        }
    }

    /// While a checkpoint writes, returns a number that changes as it advances.
    pub(super) fn progress(&self) -> Option<u64> {
        if self.advances_until.lock().is_some_and(|until| Instant::now() < until) {
            self.work.advance();
        }
        self.work.progress()
    }

    pub(super) fn waits_for_space(&self) -> bool {
        self.waits_for_space.load(Ordering::Relaxed)
    }
}

impl Shared {
    /// Starts a checkpoint. The previous one must have [finished](Self::finish_checkpoint).
    pub(super) fn start_checkpoint(self: &Arc<Self>, checkpoint: Checkpoint) -> Result<(), Fault> {
        let running = match self.options.driver {
            Driver::Inline => Running::Deferred(checkpoint),
            Driver::Thread => {
                let shared = Arc::clone(self);
                let thread =
                    thread::Builder::new().name(format!("checkpoint-{}", self.options.group));
                let thread = thread.spawn(move || shared.run_checkpoint(checkpoint));
                Running::Thread(thread.or_fault("start checkpoint", self.folder.path())?)
            }
        };
        *self.checkpointer.running.lock() = Some(running);
        Ok(())
    }

    /// Waits until the frozen layer is durable, if there is one.
    pub(super) fn finish_checkpoint(&self) -> Result<(), Fault> {
        let running = self.checkpointer.running.lock().take();
        match running {
            None => Ok(()),
            Some(Running::Deferred(checkpoint)) => self.run_checkpoint(checkpoint),
            Some(Running::Thread(thread)) => {
                thread.join().unwrap_or_else(|_| Err(self.health.gone()))
            }
        }
    }

    /// Ends the running checkpoint without waiting for space or for the log, because its data file
    /// is about to be replaced.
    pub(super) fn cancel_checkpoint(&self) -> Result<(), Fault> {
        self.checkpointer.is_cancelled.store(true, Ordering::Relaxed);
        let _written_or_not = self.finish_checkpoint();
        self.checkpointer.is_cancelled.store(false, Ordering::Relaxed);
        self.health.check()
    }

    /// Waits until the log has flushed the entries up to `position` (G2).
    pub(super) fn wait_for_log(&self, position: &AppliedPosition) -> Result<(), Fault> {
        // An installed state may be ahead of the log.
        let durable = self.checkpointer.durable.borrow().last;
        let Some(last) = position.last.filter(|last| Some(*last) > durable) else { return Ok(()) };
        while !self.options.log.wait_until(last.index, LOG_TIMEOUT) {
            self.check_wanted()?;
            let group = self.options.group;
            let index = last.index;
            tracing::warn!(%group, index, "a checkpoint is waiting for the log to be flushed");
        }
        Ok(())
    }

    /// Commits and syncs a transaction that has changed about `dirty_bytes` of pages.
    pub(super) fn commit(&self, txn: heed::RwTxn<'_>, dirty_bytes: usize) -> Result<(), Fault> {
        let Checkpointer { committing, work, advances_until, .. } = &self.checkpointer;
        if self.health.has_failed() {
            return Err(self.health.gone());
        }
        self.steps.reach(CrashPoint::CheckpointWritten)?;

        let _no_copy_begins = committing.lock();
        let _pending = work.begin();
        let started = Instant::now();
        let allowed = Duration::from_millis((dirty_bytes / SYNC_BYTES_PER_MS_MIN) as u64);
        *advances_until.lock() = Some(started + allowed);
        let committed = self.options.flush.commit(txn, self.folder.path());
        *advances_until.lock() = None;
        self.meter.commit.record(started.elapsed());

        committed?;
        work.advance();
        self.steps.reach(CrashPoint::StateCommitted)
    }

    /// On a low disk, lets the next transaction reuse the pages that the last one has freed. LMDB
    /// keeps them for one more commit.
    pub(super) fn release_freed_pages(&self) -> Result<(), Fault> {
        if self.free_bytes() >= self.options.thresholds.reserve_bytes {
            return Ok(());
        }
        let (environment, tables) = self.gate.tables()?;
        let mut txn = RwTxn::direct(&environment)?;
        system::write_origin(&tables, &mut txn, &self.options.origin())?;
        txn.commit().or_fault("release freed pages", self.folder.path())
    }

    /// Fails without a fault if the checkpoint is given up.
    fn run_checkpoint(&self, checkpoint: Checkpoint) -> Result<(), Fault> {
        let _panic_guard = self.health.panic_guard();
        self.wait_for_log(&checkpoint.position)?;

        let _pending = self.checkpointer.work.begin();
        let written = self.write_when_it_fits(&checkpoint);
        self.checkpointer.waits_for_space.store(false, Ordering::Relaxed);

        written?;
        self.checkpointer.durable.send_replace(checkpoint.position);
        Ok(())
    }

    fn write_when_it_fits(&self, checkpoint: &Checkpoint) -> Result<(), Fault> {
        let environment = self.gate.environment()?;
        loop {
            let written = self.write_layer(&environment, checkpoint);
            self.gate.end_checkpoint()?;
            let Err(fault) = written else { return Ok(()) };
            // The log needs what the attempt has taken. If it was the meta page that found no
            // space, LMDB rejects this and every retry, so the node has to restart.
            if !fault.is_disk_full() || environment.trim().is_err() {
                self.health.fail(&fault);
                return Err(fault);
            }

            if !self.checkpointer.waits_for_space.swap(true, Ordering::Relaxed) {
                let group = self.options.group;
                tracing::error!(%group, %fault, "a checkpoint is waiting for free disk space");
            }
            self.wait_for_more_space(checkpoint.dirty_bytes as u64)?;
        }
    }

    /// Each attempt fills the disk for a moment, so waits until the next one has a better chance.
    fn wait_for_more_space(&self, bytes: u64) -> Result<(), Fault> {
        /// Readers may have released pages meanwhile, which the free space does not show.
        const PAUSES_MAX: usize = 20;
        for _ in 0..PAUSES_MAX {
            self.check_wanted()?;
            thread::sleep(RETRY_PAUSE);
            if self.free_bytes() > bytes {
                break;
            }
        }
        Ok(())
    }

    fn write_layer(&self, environment: &Environment, checkpoint: &Checkpoint) -> Result<(), Fault> {
        // The reader slot of a killed `rdb inspect` would keep all pages freed since from reuse.
        let path = self.folder.path();
        environment.heed().clear_stale_readers().or_fault("clear readers", path)?;
        self.release_freed_pages()?;

        let advance = || self.checkpointer.work.advance();
        let mut txn = RwTxn::direct(environment)?.with_memtable(self.gate.memtable()?);
        txn.write_layer(&checkpoint.layer, &advance).or_fault("write checkpoint", path)?;
        txn.merge(self.limits().memtable_bytes, &advance).or_fault("merge rows", path)?;

        let Finished::Direct(txn, memtable) = txn.finish() else { unreachable!("it began so") };
        self.gate.announce(Commit { id: txn.id(), memtable, rows: None })?;
        self.commit(txn, checkpoint.dirty_bytes)
    }

    fn check_wanted(&self) -> Result<(), Fault> {
        if self.checkpointer.is_cancelled.load(Ordering::Relaxed) {
            return Err(self.health.gone());
        }
        self.health.check()
    }
}
