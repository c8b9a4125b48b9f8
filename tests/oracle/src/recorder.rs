//! Recorder: what clients and driver write down while a run goes on.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::history::{History, Line};

/// What happened so far, and what names the next of it.
#[derive(Debug, Default)]
pub struct Recorder {
    over: AtomicBool,
    ids: AtomicU64,
    procs: AtomicU64,
    operations: AtomicU64,
    acknowledged: AtomicUsize,
    // Held to add a line or to look at one; tasks of all threads do.
    lines: Mutex<Vec<Line>>,
}

impl Recorder {
    /// Takes down what happened.
    pub fn note(&self, line: Line) {
        if let Line::Op(operation) = &line {
            self.operations.fetch_add(1, Ordering::Relaxed);
            let acknowledged = usize::from(operation.acknowledged());
            self.acknowledged.fetch_add(acknowledged, Ordering::Relaxed);
        }
        self.lines.lock().push(line);
    }

    /// The line that was taken down `back` lines ago, 1 being the last; the first of
    /// all, if there are fewer.
    #[must_use]
    pub fn lately(&self, back: usize) -> Option<Line> {
        let lines = self.lines.lock();
        lines.get(lines.len() - back.min(lines.len())).cloned()
    }

    /// Every row that somebody asked about.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<String> {
        let lines = self.lines.lock();
        let keys = lines.iter().filter_map(|line| match line {
            Line::Op(operation) => Some(operation.key.clone()),
            _ => None,
        });
        keys.collect()
    }

    /// How many requests ended.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.operations.load(Ordering::Relaxed)
    }

    /// How many writes were acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// From now on, clients stop after the request they have in hand.
    pub fn end_run(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// Whether clients go on.
    #[must_use]
    pub fn runs(&self) -> bool {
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

    /// Adds all that was taken down to `history`. Returns what has no place in one.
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
