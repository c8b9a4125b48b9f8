//! The state that the clients and faults of a run share.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use oracle::Recorder;
use parking_lot::Mutex;

use crate::key_pool::KeyPool;
use crate::plan::{HOSTS, Load, NODES};

/// The collection that the workload uses.
pub const COLLECTION: &str = "chaos";

/// The shared state of a run.
#[derive(Debug)]
pub struct Context {
    /// The name and URL of each endpoint: the nodes in order, then the proxy if there is one.
    pub endpoints: Vec<(String, String)>,
    /// The certificate of the CA that signed the nodes' certificates.
    pub ca: PathBuf,
    /// The workload's parameters.
    pub load: Load,
    /// The rows in use.
    pub key_pool: KeyPool,
    /// Records the history.
    pub recorder: Recorder,
    start: Instant,
    has_guest: AtomicBool,
    // Tasks on all threads append to this.
    violations: Mutex<Vec<String>>,
}

impl Context {
    /// Creates a context with an empty history.
    pub fn new(endpoints: Vec<(String, String)>, ca: PathBuf, load: Load) -> Self {
        Self {
            endpoints,
            ca,
            key_pool: KeyPool::new(&load),
            load,
            recorder: Recorder::default(),
            start: Instant::now(),
            has_guest: AtomicBool::new(false),
            violations: Mutex::default(),
        }
    }

    /// The number of nodes that currently take part.
    pub fn nodes(&self) -> usize {
        if self.has_guest.load(Ordering::Relaxed) { HOSTS } else { NODES }
    }

    /// Sets whether the guest node takes part.
    pub fn set_guest(&self, takes_part: bool) {
        self.has_guest.store(takes_part, Ordering::Relaxed);
    }

    /// Records a violation that the history cannot express.
    pub fn violated(&self, what: String) {
        self.violations.lock().push(what);
    }

    /// Removes and returns the recorded violations.
    pub fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut self.violations.lock())
    }

    /// The time since the run started.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// The time since the run started, as a history timestamp.
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}
