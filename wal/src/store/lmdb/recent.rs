//! An in-memory index of the rows that are in the journal but not yet in the environment.
//!
//! Rows are kept in two generations, one for each half of the journal: the half being filled
//! and the half being checkpointed. There are no tombstones: a deletion checkpoints both first.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use disk::Fault;
use parking_lot::{Condvar, Mutex};

use super::base::{Base, View};
use crate::key::Key;
use crate::store::{Change, Table};

/// The newest record under each key.
pub(super) type Rows = BTreeMap<(Table, Key), Bytes>;

/// The rows of some consecutive batches.
#[derive(Clone, Debug, Default)]
pub(super) struct Generation {
    pub rows: Rows,
    /// The number of the last of these batches.
    pub last: u64,
}

impl Generation {
    /// Adds a batch, which must not contain deletions.
    pub(super) fn add(&mut self, number: u64, changes: &[Change]) {
        for change in changes {
            let Change::Put { table, key, record } = change else {
                unreachable!("deletions bypass the journal")
            };
            self.rows.insert((*table, *key), record.clone());
        }
        self.last = number;
    }
}

/// Both generations, shared with the checkpointer.
#[derive(Debug, Default)]
pub(super) struct Recent {
    state: Mutex<RecentState>,
    checkpointed: Condvar,
}

#[derive(Debug, Default)]
struct RecentState {
    new: Generation,
    checkpointing: Option<Arc<Generation>>,
    /// Why the checkpoint failed. Its generation stays readable. The caller that receives this
    /// fault writes nothing more (W6).
    fault: Option<Fault>,
}

impl Recent {
    pub(super) fn new(new: Generation) -> Self {
        Self {
            state: Mutex::new(RecentState { new, ..RecentState::default() }),
            checkpointed: Condvar::new(),
        }
    }

    /// Adds a batch that is durable in the journal.
    pub(super) fn add(&self, number: u64, changes: &[Change]) -> Result<(), Fault> {
        let mut state = self.state.lock();
        state.new.add(number, changes);
        state.expect_no_fault()
    }

    /// Waits until the older generation is checkpointed.
    pub(super) fn wait_for_checkpoint(&self) -> Result<(), Fault> {
        let mut state = self.state.lock();
        let is_busy =
            |state: &mut RecentState| state.checkpointing.is_some() && state.fault.is_none();
        self.checkpointed.wait_while(&mut state, is_busy);
        state.expect_no_fault()
    }

    /// Waits until the older generation is checkpointed, and makes the newer one the older. Only
    /// the one writer calls this.
    pub(super) fn rotate(&self) -> Result<Arc<Generation>, Fault> {
        self.wait_for_checkpoint()?;
        let mut state = self.state.lock();
        let checkpointing = Arc::new(std::mem::take(&mut state.new));
        state.checkpointing = Some(Arc::clone(&checkpointing));
        Ok(checkpointing)
    }

    /// Records the result of the older generation's checkpoint.
    pub(super) fn end_checkpoint(&self, result: Result<(), Fault>) {
        let mut state = self.state.lock();
        match result {
            Ok(()) => state.checkpointing = None,
            Err(fault) => state.fault = Some(fault),
        }
        self.checkpointed.notify_all();
    }

    /// Waits until the older generation is checkpointed, then runs `checkpoint` on the newer
    /// one.
    pub(super) fn checkpoint_all(
        &self,
        checkpoint: impl FnOnce(&Rows) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let new = self.rotate()?;
        self.end_checkpoint(checkpoint(&new.rows));
        self.state.lock().expect_no_fault()
    }

    /// Returns a view of the environment, and the rows in the key range that the view lacks.
    pub(super) fn view(
        &self,
        base: &Base,
        table: Table,
        (from, to): (&Key, &Key),
    ) -> Result<(View, Rows), Fault> {
        let state = self.state.lock();
        let view = base.view()?;
        let checkpointed = view.checkpointed()?.map_or(0, |checkpoint| checkpoint.last);

        let mut rows = Rows::new();
        let keys = (table, *from)..=(table, *to);
        for generation in state.checkpointing.as_deref().into_iter().chain([&state.new]) {
            // Skip a checkpointed generation: the same commit may have deleted some of its
            // rows.
            if generation.last > checkpointed && from <= to {
                let found = generation.rows.range(keys.clone());
                rows.extend(found.map(|(key, record)| (*key, record.clone())));
            }
        }
        Ok((view, rows))
    }
}

impl RecentState {
    fn expect_no_fault(&mut self) -> Result<(), Fault> {
        self.fault.take().map_or(Ok(()), Err)
    }
}
