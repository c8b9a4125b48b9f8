//! Tracks whether a store has failed or is closing, and reports its first fault.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use disk::Fault;

/// The first fault of a store, and whether it is being closed.
pub(crate) struct Health {
    path: PathBuf,
    first: OnceLock<String>,
    closing: AtomicBool,
    on_fault: Arc<dyn Fn(&Fault) + Send + Sync>,
}

impl Health {
    pub(crate) fn new(path: &Path, on_fault: Arc<dyn Fn(&Fault) + Send + Sync>) -> Self {
        Self {
            path: path.to_owned(),
            first: OnceLock::new(),
            closing: AtomicBool::new(false),
            on_fault,
        }
    }

    /// Records a fault. Only the first one is reported to the store's owner, and never an echo.
    pub(crate) fn fail(&self, fault: &Fault) {
        if !fault.is_echo() && self.first.set(fault.to_string()).is_ok() {
            (self.on_fault)(fault);
        }
    }

    /// Records a fault of background work, unless the store is closing. Closing interrupts such
    /// work, which is not a failure. Damage then only fails the close, so the next start verifies.
    pub(crate) fn fail_unless_closing(&self, fault: &Fault) {
        if !self.is_closing() {
            self.fail(fault);
        } else if fault.is_corruption() {
            self.first.get_or_init(|| fault.to_string());
        }
    }

    /// Returns a guard that records a panic of the current thread as a fault.
    pub(crate) fn panic_guard(&self) -> PanicGuard<'_> {
        PanicGuard(self)
    }

    /// Returns an error if the store has failed or is closed.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        if self.first.get().is_some() || self.is_closing() {
            return Err(self.gone());
        }
        Ok(())
    }

    /// Whether a fault has occurred.
    pub(crate) fn has_failed(&self) -> bool {
        self.first.get().is_some()
    }

    /// Marks the store as closing, so that it accepts no new work.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// Whether the store is closing or closed.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Returns the error for calls made after a fault or after the close.
    pub(crate) fn gone(&self) -> Fault {
        let why = match self.first.get() {
            Some(first) => format!("stopped by an earlier fault: {first}"),
            None if self.is_closing() => "the store is closed".to_owned(),
            None => return Fault::internal("use state", &self.path, "its work was interrupted"),
        };
        Fault::echo("use state", &self.path, why)
    }
}

/// Reports a panic to the store's owner.
pub(crate) struct PanicGuard<'h>(&'h Health);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&Fault::internal("change state", &self.0.path, "the thread panicked"));
        }
    }
}
