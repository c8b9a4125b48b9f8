//! A simulated log on a disk that may drop its last synced writes in a power loss.
//!
//! Only batches that the real store would keep in its journal can be dropped. It checkpoints at a
//! start and with any other batch, and a lost checkpoint is damage that a check finds.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::{Fault, FileUsage};
use parking_lot::Mutex;
use wal::Store;
use wal::key::Key;
use wal::store::{Change, MemoryStore, Table, Visit};

/// How many batches can be dropped at most.
pub const REVOCABLE_MAX: usize = 32;

/// A log that remembers how to undo its last batches. Clones share it.
#[derive(Clone, Default)]
pub struct RevocableLog {
    store: MemoryStore,
    /// The changes that undo each of the last batches, oldest first. Held only for one change.
    undo: Arc<Mutex<VecDeque<Vec<Change>>>>,
}

impl RevocableLog {
    /// Returns an independent copy, none of whose batches can be dropped.
    pub fn copy(&self) -> Self {
        Self { store: self.store.copy(), undo: Arc::default() }
    }

    /// Makes all batches so far permanent.
    pub fn checkpoint(&self) {
        self.undo.lock().clear();
    }

    /// Drops the last batch. Returns `false` if that is permanent.
    pub fn drop_last_batch(&self) -> bool {
        let Some(undo) = self.undo.lock().pop_back() else { return false };
        self.store.apply(&undo).expect("a store in memory cannot fail");
        true
    }

    /// Returns the change that undoes this one, or `None` if it would bypass the journal.
    fn inverse(&self, change: &Change) -> Option<Change> {
        let &Change::Put { table: table @ (Table::Groups | Table::Log), key, .. } = change else {
            return None;
        };
        Some(match self.store.get(table, &key).expect("a store in memory cannot fail") {
            Some(record) => Change::Put { table, key, record },
            None => Change::Delete { table, from: key, to: key },
        })
    }
}

impl Store for RevocableLog {
    fn path(&self) -> &Path {
        self.store.path()
    }

    fn apply(&self, changes: &[Change]) -> Result<(), Fault> {
        match changes.iter().map(|change| self.inverse(change)).collect() {
            None => self.checkpoint(),
            Some(inverse) => {
                let mut undo = self.undo.lock();
                if undo.len() == REVOCABLE_MAX {
                    undo.pop_front();
                }
                undo.push_back(inverse);
            }
        }
        self.store.apply(changes)
    }

    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault> {
        self.store.get(table, key)
    }

    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault> {
        self.store.scan(table, from, to, visit)
    }

    fn usage(&self) -> Result<FileUsage, Fault> {
        self.store.usage()
    }

    fn close(&self, timeout: Duration) -> bool {
        self.store.close(timeout)
    }
}
