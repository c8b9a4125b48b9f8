//! An in-memory store, for simulation and model tests.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::{Fault, FileUsage};
use parking_lot::Mutex;

use crate::key::Key;
use crate::store::{Change, Store, Table, Visit};

/// A simulated disk that outlives the `Wal` that writes to it.
///
/// Clones share the disk, so opening another `Wal` on a clone simulates a restart. Operations that
/// were queued but never applied are lost, like the unsynced tail in a crash.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    disk: Arc<Mutex<Disk>>,
}

type Disk = BTreeMap<(Table, Key), Bytes>;

impl MemoryStore {
    /// Creates an empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an independent copy of the disk's current contents.
    pub fn copy(&self) -> Self {
        Self { disk: Arc::new(Mutex::new(self.disk.lock().clone())) }
    }
}

impl Store for MemoryStore {
    fn path(&self) -> &Path {
        Path::new("(memory)")
    }

    fn apply(&self, changes: &[Change]) -> Result<(), Fault> {
        let mut disk = self.disk.lock();
        for change in changes {
            match change {
                Change::Put { table, key, record } => {
                    disk.insert((*table, *key), record.clone());
                }
                Change::Delete { table, from, to } => {
                    disk.extract_if((*table, *from)..=(*table, *to), |_, _| true).for_each(drop);
                }
            }
        }
        Ok(())
    }

    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault> {
        Ok(self.disk.lock().get(&(table, *key)).cloned())
    }

    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault> {
        // Visitors may take long; the disk is not locked while they run.
        let found: Vec<_> = {
            let disk = self.disk.lock();
            let records = disk.range((table, *from)..=(table, *to));
            records.map(|((_, key), record)| (*key, record.clone())).collect()
        };
        for (key, record) in found {
            if visit(key.as_slice(), &record)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn usage(&self) -> Result<FileUsage, Fault> {
        let disk = self.disk.lock();
        let sizes = disk.iter().map(|((_, key), record)| key.as_slice().len() + record.len());
        let bytes = sizes.sum::<usize>() as u64;
        Ok(FileUsage { file_bytes: bytes, used_bytes: bytes })
    }

    fn close(&self, _timeout: Duration) -> bool {
        true
    }
}
