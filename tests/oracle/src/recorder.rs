//! Collects the events that clients and the driver report during a run.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::history::{History, Line};

/// The events so far, and the counters for operation and client ids.
#[derive(Debug, Default)]
pub struct Recorder {
    over: AtomicBool,
    ids: AtomicU64,
    procs: AtomicU64,
    operations: AtomicU64,
    acknowledged: AtomicUsize,
    // Locked briefly, from any thread, to add or read a line.
    lines: Mutex<Vec<Line>>,
}

impl Recorder {
    /// Records an event.
    pub fn note(&self, line: Line) {
        if let Line::Op(operation) = &line {
            self.operations.fetch_add(1, Ordering::Relaxed);
            let acknowledged = usize::from(operation.acknowledged());
            self.acknowledged.fetch_add(acknowledged, Ordering::Relaxed);
        }
        self.lines.lock().push(line);
    }

    /// Returns the line recorded `back` lines ago, where 1 is the latest, or the first line if
    /// there are fewer.
    pub fn lately(&self, back: usize) -> Option<Line> {
        let lines = self.lines.lock();
        lines.get(lines.len() - back.min(lines.len())).cloned()
    }

    /// Returns the keys of all recorded operations.
    pub fn keys(&self) -> BTreeSet<String> {
        let lines = self.lines.lock();
        let keys = lines.iter().filter_map(|line| match line {
            Line::Op(operation) => Some(operation.key.clone()),
            _ => None,
        });
        keys.collect()
    }

    /// How many requests ended.
    pub fn operations(&self) -> u64 {
        self.operations.load(Ordering::Relaxed)
    }

    /// How many writes were acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Makes clients stop after their current request.
    pub fn end_run(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// Whether clients should keep sending requests.
    pub fn is_running(&self) -> bool {
        !self.over.load(Ordering::Relaxed)
    }

    /// A number for an operation, from 1.
    pub fn new_id(&self) -> u64 {
        self.ids.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// A number for a client, from 1.
    pub fn new_proc(&self) -> u64 {
        self.procs.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Moves all recorded lines into `history`, and returns an error for each invalid one.
    pub fn move_into(&self, history: &mut History) -> Vec<String> {
        let mut wrongs = Vec::new();
        for line in std::mem::take(&mut *self.lines.lock()) {
            if let Err(wrong) = history.push(line.clone()) {
                wrongs.push(format!("{wrong}: {line:?}"));
            }
        }
        wrongs
    }
}
