//! The production store: an LMDB environment with a write-ahead journal.
//!
//! A batch is durable once it is in the [`journal`], which takes one sync. A checkpoint later
//! copies thousands of batches into the environment in the background. Reads merge the
//! environment with the rows that are not checkpointed yet ([`recent`]). A batch that deletes
//! or is large bypasses the journal: it is committed at once, together with a checkpoint.
//!
//! ```text
//! apply --- small, only writes ---> journal, one sync ---> recent ...... half is full
//!    \                                                        |               |
//!     `---- deletes, or large -----> environment <------------+- checkpointer +
//! ```
//!
//! # Invariants
//!
//! * J3: a checkpoint records its last batch in the transaction that writes the rows. A read
//!   sees a consistent snapshot of the environment and of the rows of later batches.
//!
//! J1, J2 and J4 are documented in [`journal`].

mod base;
mod batch;
mod checkpointer;
mod journal;
mod recent;
mod replay;
mod sector;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::GroupId;
use bytes::Bytes;
use disk::environment::DATA_FILE;
use disk::{Fault, FileUsage, pages};
use openraft::RaftTypeConfig;
use parking_lot::Mutex;

use self::base::{Base, Checkpoint, JournalState};
use self::checkpointer::Checkpointer;
pub use self::journal::FILE as JOURNAL_FILE;
use self::journal::Journal;
use self::recent::{Recent, Rows};
use self::replay::Replay;
use crate::checked::{CheckedRun, RunFinder};
use crate::codec::Codec;
use crate::identity::ADVICE;
use crate::key::Key;
use crate::store::{Change, ReadFile, Store, Table, Visit};

/// How often an inspector tries to read a journal that is being written.
const ATTEMPTS_MAX: u32 = 100;

/// The pause between two attempts.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(5);

/// An LMDB environment and its journal, in a directory of their own.
#[derive(Debug)]
pub struct LmdbStore {
    /// `None` if the store is closed, has failed or is read-only.
    writing: Mutex<Option<Writing>>,
    recent: Arc<Recent>,
    base: Arc<Base>,
    /// Locked to take one of them.
    checked_runs: Mutex<BTreeMap<GroupId, CheckedRun>>,
}

#[derive(Debug)]
struct Writing {
    journal: Journal,
    checkpointer: Checkpointer,
    salt: u64,
    /// The number of the last batch.
    last: u64,
}

impl LmdbStore {
    /// Opens the environment, which is created if missing, and replays its journal.
    pub fn open(path: &Path, map_bytes: usize) -> Result<Self, Fault> {
        let base = Base::open(path, map_bytes, &mut |_, _| {});
        base.and_then(Self::replay).map_err(|fault| fault.advise(ADVICE))
    }

    /// Like [`open`](Self::open), and verifies the entries while it checks their pages. Groups that
    /// are opened with the same `codec` then need not read them again.
    pub fn open_with<C: RaftTypeConfig>(
        path: &Path,
        map_bytes: usize,
        codec: &impl Codec<C>,
    ) -> Result<Self, Fault> {
        let mut runs = RunFinder::new(codec);
        let base = Base::open(path, map_bytes, &mut |key, record| runs.add(key, record));
        let store = base.and_then(Self::replay).map_err(|fault| fault.advise(ADVICE))?;
        *store.checked_runs.lock() = runs.finish();
        Ok(store)
    }

    fn replay(base: Base) -> Result<Self, Fault> {
        let base = Arc::new(base);
        let path = &base.path().to_owned();
        let checkpointed = base.view()?.checkpointed()?;
        let salt = checkpointed.map_or_else(rand::random, |checkpointed| checkpointed.salt);
        let Replay { batches, damage } = replay::read(path, checkpointed)?;
        if let Some(damage) = damage {
            return Err(damage);
        }

        // Skip a number: a torn batch may have used it, and its sectors could pass for parts of
        // a new batch with the same number.
        let last = batches.last + 1;
        let to = Checkpoint { salt, last, journal: JournalState::Formatted };
        if Journal::is_intact(path, salt, &disk::device::read)? {
            base.checkpoint(&batches.rows, &[], to)?;
        } else {
            replace_journal(&base, &batches.rows, to)?;
        }

        let recent = Arc::new(Recent::default());
        let checkpointer = Checkpointer::start(Arc::clone(&base), Arc::clone(&recent), salt)?;
        let writing = Writing { journal: Journal::open(path, salt)?, checkpointer, salt, last };
        Ok(Self {
            writing: Mutex::new(Some(writing)),
            recent,
            base,
            checked_runs: Mutex::default(),
        })
    }

    /// Removes a damaged environment in `path`. Only for a log that was never used: a crash can
    /// tear its creation, because LMDB first syncs the file with the first commit.
    pub fn forget_torn(path: &Path) -> Result<(), Fault> {
        let data = path.join(DATA_FILE);
        match pages::check(&data) {
            Err(fault) if fault.is_corruption() => {
                tracing::warn!(%fault, "recreating a damaged log that was never used");
                disk::file::remove_if_present(&data)
            }
            checked => checked.map(drop),
        }
    }

    /// Opens an existing environment read-only. Another process may be using it.
    pub fn open_read_only(path: &Path) -> Result<Self, Fault> {
        let (store, damage) = Self::open_readable_part(path)?;
        damage.map_or(Ok(store), Err)
    }

    /// Like [`open_read_only`](Self::open_read_only), but accepts a damaged journal. The store
    /// then has the batches before the damage, which is returned with it.
    pub fn open_readable_part(path: &Path) -> Result<(Self, Option<Fault>), Fault> {
        let base = Arc::new(Base::open_read_only(path)?);
        let mut attempts = 1;
        let Replay { batches, damage } = loop {
            let checkpointed = base.view()?.checkpointed()?;
            let replay = replay::read(path, checkpointed)?;
            if replay.damage.is_none() || attempts == ATTEMPTS_MAX {
                break replay;
            }
            // The node may be writing the sectors that were just read.
            attempts += 1;
            thread::sleep(ATTEMPT_PAUSE);
        };

        let recent = Arc::new(Recent::new(batches));
        Ok((
            Self { writing: Mutex::new(None), recent, base, checked_runs: Mutex::default() },
            damage,
        ))
    }

    fn write(&self, open: &mut Writing, changes: &[Change]) -> Result<(), Fault> {
        let Writing { journal, checkpointer, salt, last } = open;
        let number = *last + 1;
        if let Some(batch) = batch::encode(changes) {
            if !journal.has_space(batch.len()) {
                // J1: `Recent::rotate` waits until the other half is checkpointed.
                checkpointer.checkpoint(self.recent.rotate()?);
                journal.rotate();
            }
            journal.append(number, &batch)?;
            self.recent.add(number, changes)?;
        } else {
            let to = Checkpoint { salt: *salt, last: number, journal: JournalState::Formatted };
            self.recent.checkpoint_all(|rows| self.base.checkpoint(rows, changes, to))?;
            journal.rewind();
        }

        *last = number;
        Ok(())
    }
}

/// Checkpoints the journal's `rows`, and writes a new journal. The journal counts as idle
/// meanwhile, so a crash or a full disk leaves nothing that any release would read.
fn replace_journal(base: &Base, rows: &Rows, to: Checkpoint) -> Result<(), Fault> {
    base.checkpoint(rows, &[], Checkpoint { journal: JournalState::Idle, ..to })?;
    Journal::create(base.path(), to.salt)?;
    base.checkpoint(&Rows::new(), &[], to)
}

impl Store for LmdbStore {
    fn path(&self) -> &Path {
        self.base.path()
    }

    fn apply(&self, changes: &[Change]) -> Result<(), Fault> {
        let mut writing = self.writing.lock();
        let Some(open) = &mut *writing else {
            return Err(Fault::echo("write log", self.path(), "the store is closed"));
        };
        let applied = self.write(open, changes);
        if applied.is_err() {
            // Nothing may be written after a failed batch, not even by `close` (W6).
            *writing = None;
        }
        applied
    }

    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault> {
        let (view, rows) = self.recent.view(&self.base, table, (key, key))?;
        if let Some(record) = rows.into_values().next() {
            return Ok(Some(record));
        }
        Ok(view.get(table, key)?.map(Bytes::copy_from_slice))
    }

    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault> {
        let (view, rows) = self.recent.view(&self.base, table, (from, to))?;
        view.scan(table, (from, to), &rows, visit)
    }

    fn take_checked_run(&self, gid: GroupId) -> Option<CheckedRun> {
        self.checked_runs.lock().remove(&gid)
    }

    fn check_pages(&self) -> Result<(), Fault> {
        self.base.check_pages()
    }

    fn scrub_journal(&self, read: &ReadFile<'_>) -> Result<bool, Fault> {
        let path = self.path();
        let Some(salt) = self.writing.lock().as_ref().map(|open| open.salt) else {
            return Ok(false);
        };
        if Journal::is_intact(path, salt, read)? {
            return Ok(false);
        }

        // A write may have torn that read, so the verdict needs one during which writes wait.
        let mut writing = self.writing.lock();
        if Journal::is_intact(path, salt, read)? {
            return Ok(false);
        }

        // After a fault the store stays closed (W6).
        let Some(open) = writing.take() else { return Ok(false) };
        tracing::warn!(path = %path.display(), "the journal is damaged; replacing it");
        let to = Checkpoint { salt, last: open.last, journal: JournalState::Formatted };
        self.recent.checkpoint_all(|rows| replace_journal(&self.base, rows, to))?;
        *writing = Some(Writing { journal: Journal::open(path, salt)?, ..open });
        Ok(true)
    }

    fn usage(&self) -> Result<FileUsage, Fault> {
        self.base.usage()
    }

    fn shrink(&self) -> Result<(), Fault> {
        let mut writing = self.writing.lock();
        if writing.is_none() {
            return Ok(());
        }
        // With the lock held, no checkpoint starts, so the copy and the journal have every batch.
        let replaced = self.recent.wait_for_checkpoint().and_then(|()| self.base.shrink());
        let old = replaced.inspect_err(|_| *writing = None)?;
        // Freeing a large file is slow, and writes need not wait for it.
        drop(writing);
        drop(old);
        Ok(())
    }

    fn close(&self, timeout: Duration) -> bool {
        if let Some(Writing { salt, last, .. }) = self.writing.lock().take() {
            let to = Checkpoint { salt, last, journal: JournalState::Idle };
            // If the checkpoint fails, the journal still has the batches.
            if let Err(fault) =
                self.recent.checkpoint_all(|rows| self.base.checkpoint(rows, &[], to))
            {
                tracing::error!(%fault, "cannot checkpoint the journal while closing the log");
            }
        }
        self.base.close(timeout)
    }
}
