//! Wraps a flush so that it fails at a chosen write, for tests and simulation.

use std::io;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use disk::{Environment, Fault};
use heed::RwTxn;

use super::Flush;

/// A flush whose k-th write and all later writes fail, in every group that shares it. A failed
/// write may or may not reach a real disk, so both cases can be simulated.
#[derive(Debug)]
pub struct FailingFlush<F> {
    inner: F,
    writes: AtomicU64,
    fail_at: u64,
    kept: bool,
    failed: AtomicBool,
}

impl<F: Flush> FailingFlush<F> {
    /// Fails the `fail_at`-th commit, sync or copy, counting from 1. If `kept` is set, that write
    /// takes effect but still returns an error.
    pub fn new(inner: F, fail_at: u64, kept: bool) -> Self {
        assert!(fail_at > 0, "writes are counted from 1");
        let failed = AtomicBool::new(false);
        Self { inner, writes: AtomicU64::new(0), fail_at, kept, failed }
    }

    fn write(&self, path: &Path, write: impl FnOnce() -> Result<(), Fault>) -> Result<(), Fault> {
        let number = self.writes.fetch_add(1, Ordering::SeqCst) + 1;
        if number < self.fail_at {
            return write();
        }
        if self.kept && !self.failed.swap(true, Ordering::SeqCst) {
            write()?;
        }
        Err(Fault::io("write state", path, io::Error::other("injected failure")))
    }
}

impl<F: Flush> Flush for FailingFlush<F> {
    fn commit(&self, txn: RwTxn<'_>, path: &Path) -> Result<(), Fault> {
        self.write(path, || self.inner.commit(txn, path))
    }

    fn sync(&self, environment: &Environment) -> Result<(), Fault> {
        self.write(environment.path(), || self.inner.sync(environment))
    }

    fn copy(
        &self,
        environment: &Environment,
        to: &mut dyn Write,
        on_start: &mut dyn FnMut(u64),
    ) -> Result<(), Fault> {
        self.write(environment.path(), || self.inner.copy(environment, to, on_start))
    }
}
