//! Store: where do the bytes lie, and who makes them durable?
//!
//! A [`Store`] is three small ordered tables and one promise: a list of
//! changes is applied whole and durably, or not at all. The writer and the
//! readers see nothing else, so a simulation swaps the disk here.
//!
//! * [`LmdbStore`] is the one a node runs on.
//! * [`MemoryStore`] is a disk in memory that outlives the `Wal` on it.
//! * [`FailingStore`] breaks another store at a chosen call.

mod failing;
mod lmdb;
mod memory;

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use disk::Fault;

use crate::key::Key;

pub use failing::{FailingStore, Failure};
pub use lmdb::LmdbStore;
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

    /// Its name in the environment.
    #[must_use]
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
    /// Writes the record, over one that may be there.
    Put {
        /// Where.
        table: Table,
        /// Under which key.
        key: Key,
        /// The record, sealed.
        record: Bytes,
    },
    /// Deletes what lies between two keys, both included.
    Delete {
        /// Where.
        table: Table,
        /// The first key.
        from: Key,
        /// The last key.
        to: Key,
    },
}

/// What a scan calls for each key and record; a break or a fault ends the scan.
pub type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Fault> + 'v;

/// Three ordered tables with atomic, durable batches.
///
/// Reads see every batch whose [`apply`](Self::apply) returned, and each read
/// sees one moment. Writes come from one thread at a time.
pub trait Store: Send + Sync + 'static {
    /// Where it lies, for faults and messages.
    fn path(&self) -> &Path;

    /// Applies the changes in order. When it returns `Ok` they survive a power
    /// loss; when it returns a fault nobody knows, and it is not called again.
    fn apply(&self, changes: &[Change]) -> Result<(), Fault>;

    /// The record under `key`.
    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault>;

    /// Visits the records between two keys, both included, in key order.
    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault>;

    /// Checks the structure of the whole file, if there is one, while writes go on.
    fn check_pages(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Bytes it holds, for figures.
    fn used_bytes(&self) -> Result<u64, Fault>;

    /// Ends every use, waiting for reads under way. Returns whether they ended
    /// within `patience`. Later calls are faults.
    fn close(&self, patience: Duration) -> bool;
}
