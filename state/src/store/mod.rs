//! One group's durable state, and the thread that changes it.
//!
//! A store owns the group's directory and its environment. Every change runs on a dedicated thread,
//! `state-<group>`, which receives messages from a bounded queue: apply entries, install a
//! snapshot, switch to a compacted file, or close. Reads take a [`View`] and run concurrently with
//! it. Entries change the overlay, which `checkpoint` writes to the environment in the background.
//!
//! # Invariants
//!
//! * G1: the applied position, the membership and the data they produced change together, in views
//!   and in checkpoints.
//! * G2: a checkpoint is never behind the log's purged index, nor ahead of its flushed index. Only
//!   an installed state may lead the log.
//! * G3: a reader that sees a published position also sees the state machine's effects.
//! * G4: after a fault, nothing is applied, served or written.
//! * G9: the meta group's entries are durable before they are visible.
//!
//! # Limits
//!
//! The queue holds only a few messages, because openraft sends one at a time.
//!
//! # Not here
//!
//! The store does not interpret entries. The module `machine` does.

pub(crate) mod backlog;
mod checkpoint;
mod copy;
mod gate;
mod health;
mod mailbox;
mod meter;
mod open;
mod options;
pub mod raft_machine;
mod receive;
pub mod recovery;
pub mod repair;
pub mod scrub;
mod shrink;
mod snapshot;
pub(crate) mod thread;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use api::GroupId;
use api::metrics::StateMetrics;
use disk::{Fault, FileUsage};
use parking_lot::Mutex;
use runtime::meter::{Counter, WorkMeter};
use space::Work;
use tokio::sync::{oneshot, watch};

use crate::files::folder::Folder;
use crate::files::step::Steps;
use crate::format::membership::{LogId, StoredMembership};
use crate::format::system::AppliedPosition;
use crate::machine::Machine;
use crate::meta::MetaView;
use crate::overlay::RoTxn;
use crate::read::view::View;
use crate::rows::table::limits::{Limits, MEMORY_BYTES_DEFAULT};
use crate::snapshot::install::Prepared;
use crate::snapshot::store::SnapshotStore;
use backlog::Backlog;
use checkpoint::Checkpointer;
use gate::Gate;
use health::Health;
use mailbox::Mailbox;
use meter::Meter;
use recovery::OpenError;
use thread::{Done, Message, StateWorker};

pub use crate::machine::Entry;
pub use copy::StateCopy;
pub use options::{Driver, LogWatermark, OnFault, OpenOptions};
pub use receive::{AcceptedCopy, IncomingCopy};

/// Divides the timestamps of a log into the periods of [`Store::next_period`].
pub const PERIOD: Duration = Duration::from_secs(10);

/// The applied position of a group's state. Everything up to it is visible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The last applied entry.
    pub last: Option<LogId>,
    /// The group's time after that entry, in milliseconds.
    pub group_time_ms: u64,
}

impl Applied {
    /// The index of the last applied entry.
    pub fn index(&self) -> Option<u64> {
        self.last.map(|last| last.index)
    }

    /// Whether the entry at `index` is applied.
    pub fn covers(&self, index: u64) -> bool {
        self.index() >= Some(index)
    }
}

/// A handle to one group's state on this node. Clones share the same state.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
    // This is not in `Shared`, which the thread holds, so that dropping the last handle ends the
    // thread.
    mailbox: Mailbox,
    backlog: Arc<Backlog>,
}

/// What the store's handles, its thread and its snapshot builds share.
pub(crate) struct Shared {
    pub(crate) folder: Folder,
    pub(crate) options: OpenOptions,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) gate: Gate,
    pub(crate) health: Health,
    pub(crate) meter: Meter,
    pub(crate) steps: Steps,
    pub(crate) applied: watch::Sender<Applied>,
    /// The position that views show.
    pub(crate) position: Mutex<AppliedPosition>,
    /// The most recently accepted snapshot, unpacked.
    pub(crate) prepared: Mutex<Option<Prepared>>,
    /// The entries that the copy of a running shrink still lacks.
    replay: shrink::ReplayQueue,
    /// The size of the history that was written since [`Store::take_history_bytes`].
    history_bytes: AtomicU64,
    /// Advances with each entry of the state thread.
    work: WorkMeter,
    /// The state's share of the node's memory budget.
    memory_bytes: AtomicUsize,
    /// The most pages that a checkpoint should write, given the free space.
    checkpoint_bytes: AtomicUsize,
    meta: Option<watch::Receiver<MetaView>>,
    checkpointer: Checkpointer,
    /// How often the data file was replaced.
    data_files: Counter,
    /// The index up to which openraft was asked to purge the log. Held only to copy it.
    purge_goal: Mutex<Option<u64>>,
    /// The caller of [`Store::next_period`]. Held only to set or take it.
    period_waiter: Mutex<Option<oneshot::Sender<View>>>,
}

impl Store {
    /// Opens the group's state in `directory`, recovers it and starts its thread.
    ///
    /// Blocks: unpacking a snapshot may take a while.
    pub fn open(directory: &Path, options: OpenOptions) -> Result<Self, OpenError> {
        Self::open_watched(directory, options, Steps::default())
    }

    pub(crate) fn open_watched(
        directory: &Path,
        options: OpenOptions,
        steps: Steps,
    ) -> Result<Self, OpenError> {
        let folder = Folder::new(directory);
        let opened = open::open(&folder, &options, &steps).map_err(|error| match error {
            OpenError::Fault(fault) => OpenError::Fault(recovery::advised(fault, options.group)),
            other => other,
        })?;

        let txn = RoTxn::begin(&opened.environment)?;
        let machine = Machine::load(options.group, &opened.rows.tables, &txn)?;
        let group_time_ms = machine.time.millis();
        let applied = Applied { last: opened.position.last, group_time_ms };

        let health = Health::new(directory, options.on_fault.clone());
        let shared = Arc::new(Shared {
            folder,
            options,
            snapshots: opened.snapshots,
            gate: Gate::open(directory, opened.environment, opened.memtable, opened.rows.frozen()),
            health,
            meter: Meter::default(),
            steps,
            applied: watch::Sender::new(applied),
            checkpointer: Checkpointer::new(opened.position.clone()),
            position: Mutex::new(opened.position),
            prepared: Mutex::new(None),
            replay: shrink::ReplayQueue::default(),
            history_bytes: AtomicU64::new(0),
            work: WorkMeter::default(),
            memory_bytes: MEMORY_BYTES_DEFAULT.into(),
            checkpoint_bytes: usize::MAX.into(),
            meta: machine.meta.as_ref().map(|meta| meta.views.subscribe()),
            purge_goal: Mutex::default(),
            period_waiter: Mutex::default(),
            data_files: Counter::default(),
        });

        let worker = StateWorker::new(shared.clone(), machine, opened.rows);
        let mailbox = Mailbox::begin(worker, shared.options.driver)?;
        Ok(Self { shared, mailbox, backlog: Arc::default() })
    }

    /// The id of the group.
    pub fn group(&self) -> GroupId {
        self.shared.options.group
    }

    /// The group's directory.
    pub fn directory(&self) -> &Path {
        self.shared.folder.path()
    }

    /// Limits the memory of the layers, checkpoints, the memtable and the caches together.
    pub fn limit_memory(&self, bytes_max: usize) {
        self.shared.memory_bytes.store(bytes_max, Ordering::Relaxed);
    }

    /// Limits the pages that a checkpoint changes, which need space beside the old ones. Its last
    /// entry may exceed the limit.
    pub fn limit_checkpoints(&self, bytes_max: u64) {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        self.shared.checkpoint_bytes.store(bytes_max, Ordering::Relaxed);
    }

    /// Opens a consistent, read-only view of the state.
    pub fn view(&self) -> Result<View, Fault> {
        self.shared.health.check()?;
        self.shared.gate.view()
    }

    /// Requests a view of the state right after the entry that begins the next [`PERIOD`]. That is
    /// the same entry on every replica. A later request cancels this one.
    pub fn next_period(&self) -> oneshot::Receiver<View> {
        let (sender, view) = oneshot::channel();
        *self.shared.period_waiter.lock() = Some(sender);
        view
    }

    /// Identifies the current data file, or returns `None` if the store is closing. A view of an
    /// earlier file keeps all of that file's space.
    pub fn data_file(&self) -> Option<u64> {
        (!self.shared.health.is_closing()).then(|| self.shared.data_files.get())
    }

    /// Subscribes to the applied position.
    pub fn applied(&self) -> watch::Receiver<Applied> {
        self.shared.applied.subscribe()
    }

    /// The last applied entry and membership.
    pub fn position(&self) -> (Option<LogId>, StoredMembership) {
        let position = self.shared.position.lock();
        (position.last, position.membership.clone())
    }

    /// The last index that survives a power loss without the log.
    pub fn checkpoint_index(&self) -> Option<u64> {
        self.shared.durable_index()
    }

    /// Subscribes to the meta state. Returns `None` for a data group.
    pub fn meta(&self) -> Option<watch::Receiver<MetaView>> {
        self.shared.meta.clone()
    }

    /// Returns the current value of [`Self::meta`], without the cost of a subscription.
    pub fn current_meta(&self) -> Option<MetaView> {
        self.shared.meta.as_ref().map(|meta| meta.borrow().clone())
    }

    /// Bytes of the environment's pages that hold data.
    pub fn used_bytes(&self) -> Result<u64, Fault> {
        self.shared.gate.environment()?.used_bytes()
    }

    /// Returns the size of the data file and of its data.
    pub fn usage(&self) -> Result<FileUsage, Fault> {
        self.shared.gate.environment()?.usage()
    }

    /// Returns the size of the history that entries have written since the last call, whether or
    /// not it is committed yet.
    pub fn take_history_bytes(&self) -> u64 {
        self.shared.history_bytes.swap(0, Ordering::Relaxed)
    }

    /// Whether the state's disk can take a copy of this many bytes. Blocks briefly on the disk.
    pub fn has_space_for(&self, bytes: u64) -> bool {
        self.shared.has_space_for(bytes)
    }

    /// Returns the store's metrics. Blocks briefly on the disk.
    pub fn metrics(&self) -> StateMetrics {
        let meter = &self.shared.meter;
        StateMetrics {
            apply: meter.apply.read(),
            commit: meter.commit.read(),
            build: meter.build.read(),
            install: meter.install.read(),
            builds_deferred: meter.builds_deferred.get(),
            snapshot_bytes: self.listed_snapshot().map(|file| file.bytes()),
            // `None` if the environment is unavailable.
            used_bytes: self.used_bytes().ok(),
        }
    }

    /// Writes a last checkpoint, and closes the state. Later calls return an error.
    ///
    /// Blocks, so do not call it on an async runtime's worker thread.
    pub fn close(&self) -> Result<(), Fault> {
        let health = &self.shared.health;
        health.close();
        let (done, mut closed) = Done::new();
        self.mailbox.send_blocking(Message::Close { done }).ok_or_else(|| health.gone())?;
        // An inline store has already closed at this point.
        let closed = closed.try_recv().or_else(|_| closed.blocking_recv());
        closed.unwrap_or_else(|_| Err(health.gone()))
    }
}

impl Shared {
    fn durable_index(&self) -> Option<u64> {
        self.checkpointer.durable.borrow().last.map(|last| last.index)
    }

    fn limits(&self) -> Limits {
        let limits = Limits::for_memory(self.memory_bytes.load(Ordering::Relaxed));
        let checkpoint_bytes = self.checkpoint_bytes.load(Ordering::Relaxed);
        Limits { dirty_bytes: limits.dirty_bytes.min(checkpoint_bytes), ..limits }
    }

    /// Returns the free space on the state's disk. If that cannot be measured, the next write will
    /// report the fault.
    pub(crate) fn free_bytes(&self) -> u64 {
        disk::machine::space(self.folder.path()).map_or(u64::MAX, |space| space.free_bytes)
    }

    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.free_bytes() >= bytes.saturating_add(self.options.thresholds.stops_at(Work::Copy))
    }
}

#[cfg(test)]
mod tests;
