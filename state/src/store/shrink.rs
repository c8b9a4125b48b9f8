//! Shrinks the data file of a running group.
//!
//! LMDB reuses free pages, but never returns them to the file system. A shrink writes a compacted
//! copy while the state thread continues, and applies the same entries to the copy until it has
//! nearly caught up. The state thread then applies the last few, and renames the copy into place.
//! Open views keep reading the old file, so nothing waits for them.
//!
//! # Invariants
//!
//! * G6: a compacted copy replaces the data file only at the same applied position. A crash leaves
//!   one of the two, and a shrink that fails earlier changes nothing.
//!
//! # Limits
//!
//! The entries that the copy lacks wait in memory. If they exceed the state's share of the memory
//! budget, the shrink is abandoned.

use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use disk::fault::OrFault;
use disk::{BulkFile, Fault, Replacement};
use failpoints::CrashPoint;
use futures::TryFutureExt;
use parking_lot::Mutex;

use super::backlog::payload_bytes;
use super::thread::{Done, Message};
use super::{Entry, Shared, Store, open};
use crate::files::folder::Workdir;
use crate::format::system::{self, AppliedPosition};
use crate::format::tables::Tables;
use crate::machine::Machine;
use crate::overlay::{Memtable, RwTxn};
use crate::rows::table::RowTable;

/// How much is written to the copy at a time.
const WRITE_BYTES: u64 = 1 << 20;

/// The copy has nearly caught up once a round replays at most this many entries.
const CAUGHT_UP_ENTRIES: usize = 16;

/// After this many rounds, the state thread replays the rest, however much it is.
const ROUNDS_MAX: usize = 16;

impl Store {
    /// Replaces the data file with a compacted copy, while entries are applied and views are
    /// opened. `copy_bytes` follows the size of the copy. Only one call may run at a time.
    ///
    /// An error stops the store only if it occurred while the files were renamed.
    pub async fn shrink(&self, copy_bytes: Arc<AtomicU64>) -> Result<(), Fault> {
        let replay = &self.shared.replay;
        replay.start(self.shared.memory_bytes.load(Ordering::Relaxed));
        // The entries that were applied before the queue started must be in the copied commit.
        // So must a snapshot that is being installed, for which only `settle` waits.
        let store = self.clone();
        let shrunk = match self.settle().and_then(|()| self.checkpoint()).await {
            Ok(()) => disk::blocking::run(move || store.copy_and_switch(&copy_bytes)).await,
            Err(fault) => Ok(Err(fault)),
        };
        replay.stop();
        shrunk.map_err(io::Error::other).or_fault("shrink state", self.directory())?
    }

    fn copy_and_switch(&self, copy_bytes: &AtomicU64) -> Result<(), Fault> {
        let shared = &*self.shared;
        let _no_snapshot_is_built = shared.snapshots.building.lock();
        shared.health.check()?;
        let workdir = shared.folder.workdir(&shared.snapshots.next_workdir())?;
        let data = workdir.data();
        let mut copy = self.copy()?;
        copy.spare_bytes = shared.options.thresholds.shrink_stops_at(shared.free_bytes());
        write_file(&mut copy, &data, copy_bytes).or_fault("copy data file", &data)?;
        drop(copy);

        // Freeing a large file is slow. With this handle, the state thread is not the one to do it.
        let old =
            fs::File::open(shared.folder.data()).or_fault("open data file", self.directory())?;
        let permitted =
            old.metadata().and_then(|old| fs::set_permissions(&data, old.permissions()));
        permitted.or_fault("set permissions", &data)?;
        shared.steps.reach(CrashPoint::ShrinkCopied)?;

        let mut compacted = Box::new(Compacted::open(shared, &workdir)?);
        for _ in 0..ROUNDS_MAX {
            if compacted.replay(shared)? <= CAUGHT_UP_ENTRIES {
                break;
            }
        }
        let (done, mut switched) = Done::new();
        let gone = || shared.health.gone();
        self.mailbox.send_blocking(Message::Switch { compacted, done }).ok_or_else(gone)?;
        // An inline store has already switched at this point.
        switched.try_recv().or_else(|_| switched.blocking_recv()).map_err(|_| gone())?
    }
}

fn write_file(from: &mut impl Read, to: &Path, written_bytes: &AtomicU64) -> io::Result<()> {
    let mut file = BulkFile::create(to)?;
    let mut chunk = Vec::new();
    while from.by_ref().take(WRITE_BYTES).read_to_end(&mut chunk)? > 0 {
        file.write_all(&chunk)?;
        written_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        chunk.clear();
    }
    file.sync()
}

/// A compacted copy of the state, with everything that is needed to apply entries to it.
pub(crate) struct Compacted {
    pub(super) replacement: Replacement,
    pub(super) machine: Machine,
    pub(super) memtable: Arc<Memtable>,
    pub(super) rows: RowTable,
    pub(super) position: AppliedPosition,
}

impl Compacted {
    fn open(shared: &Shared, workdir: &Workdir) -> Result<Self, Fault> {
        let staging = workdir.path();
        let options = open::environment_options(&shared.options);
        let replacement = Replacement::open(staging, shared.folder.path(), &options)?;
        let environment = replacement.environment();
        let tables = Tables::create(environment)?;
        let txn = tables.load(environment)?;
        let memtable = Arc::clone(txn.memtable());
        let machine = Machine::load(shared.options.group, &tables, &txn)?;
        let rows = RowTable::load(&tables, &txn)?;
        let position = system::read_position(&tables, &txn)?;
        Ok(Self { replacement, machine, memtable, rows, position })
    }

    /// Applies the queued entries that the copy lacks, and returns their number.
    pub(super) fn replay(&mut self, shared: &Shared) -> Result<usize, Fault> {
        shared.health.check()?;
        let path = shared.folder.path();
        let mut entries = shared.replay.take().or_fault("shrink state", path)?;
        entries.retain(|entry| Some(entry.log_id) > self.position.last);
        let next = self.position.last.map_or(0, |last| last.index + 1);
        if entries.first().is_some_and(|first| first.log_id.index != next) {
            return Err(Fault::io(
                "shrink state",
                path,
                io::Error::other("its copy lacks entries"),
            ));
        }

        self.rows.limits = shared.limits();
        let mut rest = entries.iter();
        while rest.len() > 0 {
            if !shared.has_space_for(0) {
                return Err(Fault::io("shrink state", path, io::ErrorKind::StorageFull.into()));
            }
            self.commit_some(&mut rest)?;
        }
        Ok(entries.len())
    }

    /// Applies entries in one transaction, until that reaches its memory limit.
    fn commit_some<'e>(&mut self, entries: impl Iterator<Item = &'e Entry>) -> Result<(), Fault> {
        let Self { replacement, machine, memtable, rows, position } = self;
        let path = replacement.environment().path();
        let mut txn =
            RwTxn::alone(replacement.environment(), Arc::clone(memtable), rows.limits.layer_bytes)?;

        machine.dedup.written_bytes = 0;
        for entry in entries {
            machine.apply_entry(rows, &mut txn, entry, position)?;
            if machine.is_full(rows, &txn)? {
                break;
            }
        }

        // The state thread has already reported this history.
        rows.history_bytes = 0;
        txn.spill().or_fault("write copy", path)?;
        rows.write_back(&mut txn)?;
        *memtable = Arc::clone(txn.memtable());

        let last = position.last.expect("entries were applied");
        system::write_applied(&rows.tables, &mut txn, &last)?;
        system::write_membership(&rows.tables, &mut txn, &position.membership)?;
        txn.commit().or_fault("commit copy", path)
    }
}

/// The entries that the state thread applies during a shrink. The lock is held only to add or take
/// entries. It holds `None` if no shrink runs, or if its copy can no longer catch up.
#[derive(Default)]
pub(super) struct ReplayQueue(Mutex<Option<Queued>>);

struct Queued {
    entries: Vec<Entry>,
    bytes: usize,
    bytes_max: usize,
}

impl ReplayQueue {
    fn start(&self, bytes_max: usize) {
        *self.0.lock() = Some(Queued { entries: Vec::new(), bytes: 0, bytes_max });
    }

    pub(super) fn stop(&self) {
        *self.0.lock() = None;
    }

    pub(super) fn push(&self, entry: &Entry) {
        let mut slot = self.0.lock();
        let Some(queued) = &mut *slot else { return };
        queued.bytes += size_of::<Entry>() + payload_bytes(entry);
        queued.entries.push(entry.clone());
        if queued.bytes > queued.bytes_max {
            *slot = None;
        }
    }

    fn take(&self) -> io::Result<Vec<Entry>> {
        let mut slot = self.0.lock();
        let overrun = || io::Error::other("the state changed faster than its copy could follow");
        let queued = slot.as_mut().ok_or_else(overrun)?;
        queued.bytes = 0;
        Ok(std::mem::take(&mut queued.entries))
    }
}
