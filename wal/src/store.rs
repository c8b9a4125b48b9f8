//! The storage interface beneath the logs.
//!
//! A [`Store`] has three ordered tables, and applies a list of changes atomically and durably. The
//! writer and the readers use nothing else, so a simulation can replace the disk here.
//!
//! * [`LmdbStore`] is the production store.
//! * [`MemoryStore`] is an in-memory store that outlives the `Wal` that uses it.
//! * [`FailingStore`] wraps another store, and fails a chosen batch.

mod failing;
mod lmdb;
mod memory;

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use api::GroupId;
use bytes::Bytes;
use disk::{Fault, FileUsage};

use crate::key::Key;

pub use crate::checked::CheckedRun;
pub use failing::{FailingStore, Failure};
pub use lmdb::{JOURNAL_FILE, LmdbStore};
pub use memory::MemoryStore;

/// A table of the environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// Rows about the whole environment.
    System,
    /// Facts about each group: vote, purged and committed log id.
    Groups,
    /// Every group's entries.
    Log,
}

impl Table {
    /// Every table.
    pub const ALL: [Self; 3] = [Self::System, Self::Groups, Self::Log];

    /// Returns the table's name in the LMDB environment.
    pub fn name(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Groups => "groups",
            Self::Log => "log",
        }
    }
}

/// One change of a batch.
#[derive(Clone, Debug)]
pub enum Change {
    /// Writes a record, replacing any existing one.
    Put {
        /// The table to write to.
        table: Table,
        /// The key of the record.
        key: Key,
        /// The record, including its header.
        record: Bytes,
    },
    /// Deletes the records in an inclusive range of keys.
    Delete {
        /// The table to delete from.
        table: Table,
        /// The first key.
        from: Key,
        /// The last key.
        to: Key,
    },
}

/// The callback that a scan calls for each key and record. A break or a fault ends the scan.
pub type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Fault> + 'v;

/// A function that returns the whole content of a file.
pub type ReadFile<'r> = dyn Fn(&Path) -> io::Result<Vec<u8>> + 'r;

/// Three ordered tables with atomic, durable batches.
///
/// A read sees a consistent snapshot that includes every batch whose [`apply`](Self::apply) has
/// returned. Only one thread writes at a time.
pub trait Store: Send + Sync + 'static {
    /// Returns the store's location, for faults and messages.
    fn path(&self) -> &Path;

    /// Applies the changes in order. On `Ok`, they survive a power loss. After a fault, their fate
    /// is unknown, and this method is not called again.
    fn apply(&self, changes: &[Change]) -> Result<(), Fault>;

    /// Returns the record stored under `key`.
    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault>;

    /// Visits the records in an inclusive range of keys, in key order.
    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault>;

    /// Returns a group's entries that were verified when the store was opened, the first time.
    fn take_checked_run(&self, _gid: GroupId) -> Option<CheckedRun> {
        None
    }

    /// Checks the structure of the data file, if there is one, without blocking writes.
    fn check_pages(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Verifies the journal, if there is one, as `read` returns its file, and replaces it if it is
    /// damaged. That loses nothing, because its batches are also in memory. Returns whether it was
    /// replaced. A fault has the same meaning as one of [`apply`](Self::apply).
    fn scrub_journal(&self, _read: &ReadFile<'_>) -> Result<bool, Fault> {
        Ok(false)
    }

    /// Returns the size of the stored data, and of the file that holds it.
    fn usage(&self) -> Result<FileUsage, Fault>;

    /// Returns the free pages of the data file, if there is one, to the file system. Writes wait
    /// meanwhile. A fault has the same meaning as one of [`apply`](Self::apply).
    fn shrink(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Closes the store, waiting for reads in progress. Returns whether they finished within
    /// `timeout`. Later calls return faults.
    fn close(&self, timeout: Duration) -> bool;
}
