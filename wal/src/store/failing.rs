//! A store wrapper that fails a chosen batch, for tests and simulation.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use disk::{Fault, FileUsage};

use crate::key::Key;
use crate::store::{Change, Store, Table, Visit};

/// A store whose k-th batch fails. A real disk may or may not keep a failed write, so both
/// outcomes can be simulated.
pub struct FailingStore {
    inner: Arc<dyn Store>,
    applied: AtomicU64,
    fail_at: u64,
    failure: Failure,
}

/// What the failed batch left on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The batch was not written.
    Lost,
    /// The whole batch was written, despite the error.
    Kept,
}

impl FailingStore {
    /// Fails the `fail_at`-th batch, counted from 1. Any later batch panics, because nothing may be
    /// written after a failure (W6).
    pub fn new(inner: Arc<dyn Store>, fail_at: u64, failure: Failure) -> Self {
        assert!(fail_at > 0, "batches are counted from 1");
        Self { inner, applied: AtomicU64::new(0), fail_at, failure }
    }
}

impl Store for FailingStore {
    fn path(&self) -> &Path {
        self.inner.path()
    }

    fn apply(&self, changes: &[Change]) -> Result<(), Fault> {
        let call = self.applied.fetch_add(1, Ordering::SeqCst) + 1;
        assert!(call <= self.fail_at, "W6: write to a store that has failed");
        if call < self.fail_at {
            return self.inner.apply(changes);
        }
        if self.failure == Failure::Kept {
            self.inner.apply(changes)?;
        }
        let error = io::Error::other("injected failure");
        Err(Fault::io("commit log batch", self.path(), error))
    }

    fn get(&self, table: Table, key: &Key) -> Result<Option<Bytes>, Fault> {
        self.inner.get(table, key)
    }

    fn scan(&self, table: Table, from: &Key, to: &Key, visit: &mut Visit<'_>) -> Result<(), Fault> {
        self.inner.scan(table, from, to, visit)
    }

    fn check_pages(&self) -> Result<(), Fault> {
        self.inner.check_pages()
    }

    fn usage(&self) -> Result<FileUsage, Fault> {
        self.inner.usage()
    }

    fn close(&self, timeout: Duration) -> bool {
        self.inner.close(timeout)
    }
}
