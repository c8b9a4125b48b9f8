//! The interface between a group's state and the disk.
//!
//! A node uses the plain commit, sync and copy. A simulation injects latency, errors and lost
//! writes here.

mod failing;

use std::io::Write;
use std::path::Path;

use disk::fault::OrFault;
use disk::{Environment, Fault};

pub use failing::FailingFlush;
pub use heed::RwTxn;

/// The disk operations that a group's state needs.
pub trait Flush: Send + Sync {
    /// Commits and syncs a checkpoint. After an error, the disk has that one or the previous one.
    fn commit(&self, txn: RwTxn<'_>, path: &Path) -> Result<(), Fault>;

    /// Syncs what an earlier process has written.
    fn sync(&self, environment: &Environment) -> Result<(), Fault>;

    /// Writes a compacted copy of the last commit, as [`Environment::copy_to`] does.
    fn copy(
        &self,
        environment: &Environment,
        to: &mut dyn Write,
        on_start: &mut dyn FnMut(u64),
    ) -> Result<(), Fault>;

    /// Whether a write would block now. An inline store then waits without blocking its thread.
    fn would_block(&self) -> bool {
        false
    }
}

/// The production implementation, which calls LMDB directly.
#[derive(Clone, Copy, Debug, Default)]
pub struct LmdbFlush;

impl Flush for LmdbFlush {
    fn commit(&self, txn: RwTxn<'_>, path: &Path) -> Result<(), Fault> {
        txn.commit().or_fault("commit state", path)
    }

    fn sync(&self, environment: &Environment) -> Result<(), Fault> {
        environment.sync()
    }

    fn copy(
        &self,
        environment: &Environment,
        to: &mut dyn Write,
        on_start: &mut dyn FnMut(u64),
    ) -> Result<(), Fault> {
        environment.copy_to(to, on_start)
    }
}
