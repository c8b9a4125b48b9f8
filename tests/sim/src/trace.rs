//! The event trace that shows whether two runs of a seed were identical.
//!
//! The trace lists all client operations, faults and node state changes, in order and with their
//! times. Two runs of one seed must produce the same bytes.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

/// What happened so far.
#[derive(Default)]
pub struct Trace(Mutex<Vec<String>>);

impl Trace {
    /// Records an event.
    pub fn add(&self, what: impl fmt::Display) {
        self.0.lock().push(what.to_string());
    }

    /// Records an event of a node.
    pub fn add_event(&self, at: Duration, node: &str, what: impl fmt::Display) {
        self.add(format_args!("{at:?} {node} {what}"));
    }

    /// Takes all events, in order.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}

/// Returns a hash of the trace.
pub fn digest(trace: &[String]) -> u64 {
    let mut hash = Xxh3Default::new();
    for line in trace {
        hash.update(line.as_bytes());
        hash.update(b"\n");
    }
    hash.digest()
}
