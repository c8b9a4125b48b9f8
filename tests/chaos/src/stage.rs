//! Stage: what all clients of a run share, and what everyone notes.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use oracle::Recorder;
use parking_lot::Mutex;

use crate::plan::{HOSTS, Load, NODES};
use crate::rota::Rota;

/// The collection that everything happens in.
pub const COLLECTION: &str = "chaos";

/// What all clients of a run share.
#[derive(Debug)]
pub struct Stage {
    /// Whom clients ask, and where: the nodes in their order, then the proxy if there
    /// is one.
    pub doors: Vec<(String, String)>,
    /// The authority of the nodes' certificates.
    pub ca: PathBuf,
    /// What is asked of the clients.
    pub load: Load,
    /// The rows in use.
    pub rota: Rota,
    /// What happened.
    pub recorder: Recorder,
    start: Instant,
    has_guest: AtomicBool,
    // Held to add one; tasks of all threads do.
    violations: Mutex<Vec<String>>,
}

impl Stage {
    /// Nothing has happened yet.
    #[must_use]
    pub fn new(doors: Vec<(String, String)>, ca: PathBuf, load: Load) -> Self {
        Self {
            doors,
            ca,
            rota: Rota::new(&load),
            load,
            recorder: Recorder::default(),
            start: Instant::now(),
            has_guest: AtomicBool::new(false),
            violations: Mutex::default(),
        }
    }

    /// How many nodes take part.
    #[must_use]
    pub fn nodes(&self) -> usize {
        if self.has_guest.load(Ordering::Relaxed) { HOSTS } else { NODES }
    }

    /// The sixth node takes part, or not any more.
    pub fn set_guest(&self, takes_part: bool) {
        self.has_guest.store(takes_part, Ordering::Relaxed);
    }

    /// Takes down what must not be and has no place in a history.
    pub fn violated(&self, what: String) {
        self.violations.lock().push(what);
    }

    /// What must not be.
    pub fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut self.violations.lock())
    }

    /// Since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Since the start, as histories count.
    #[must_use]
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}
