//! Decides which keys an undo writes, together with which others, and in which order (Y10).

use std::collections::BTreeSet;
use std::io;

use api::limits::TXN_OPS_MAX;
use bytes::Bytes;
use client::watch::{Event, EventKind};

use super::keys::{ChangedKeys, KeyId, UndoOutcome};
use super::size;
use super::spool::OldRow;
use super::units::Units;

/// How many keys of each outcome a message names.
const EXAMPLES_MAX: usize = 10;

/// What to undo.
pub(super) struct Scope {
    pub(super) last_revision: u64,
    pub(super) prefix: Vec<u8>,
    /// Whether the changes lack the keys outside the prefix.
    pub(super) has_hidden_keys: bool,
    /// Whether every key is decided by itself.
    pub(super) is_partial: bool,
    pub(super) value_bytes_max: usize,
}

/// One key of a step.
pub(super) struct Revert {
    pub(super) id: KeyId,
    pub(super) row: OldRow,
    /// The version that the key must still have (Y8).
    pub(super) version: u64,
    /// Otherwise the key has its old state, and is only compared.
    pub(super) is_write: bool,
}

/// The outcomes of all keys that the chosen revisions changed.
pub(super) struct UndoPlan {
    pub(super) scope: Scope,
    keys: ChangedKeys,
    units: Units,
    /// A key of each transaction that changed keys outside the prefix, or may have.
    cut_by_prefix: Vec<KeyId>,
    /// The units that cannot be reverted whole.
    blocked: BTreeSet<KeyId>,
    /// The units that do not fit into one transaction, and so are written key by key.
    split: BTreeSet<KeyId>,
    /// The last later revision that changed one of the keys.
    pub(super) last_conflict: u64,
    pub(super) reverted: u64,
}

impl UndoPlan {
    pub(super) fn new(scope: Scope) -> Self {
        Self {
            keys: ChangedKeys::new(scope.value_bytes_max),
            scope,
            units: Units::default(),
            cut_by_prefix: Vec::new(),
            blocked: BTreeSet::new(),
            split: BTreeSet::new(),
            last_conflict: 0,
            reverted: 0,
        }
    }

    /// Takes the changes of the next revisions, before [`Self::schedule`].
    pub(super) fn record(&mut self, events: &[Event]) -> io::Result<()> {
        let count = events.partition_point(|event| event.row.version <= self.scope.last_revision);
        let (chosen, later) = events.split_at(count);

        for revision in chosen.chunk_by(|a, b| a.row.version == b.row.version) {
            let selected =
                revision.iter().filter(|event| event.row.key.starts_with(&self.scope.prefix));
            let ids: Vec<_> =
                selected.map(|event| self.keys.record_chosen(event)).collect::<Result<_, _>>()?;

            // Putting some of the deleted rows back destroys nothing.
            let has_put = revision.iter().any(|event| event.kind == EventKind::Put);
            if has_put && !self.scope.is_partial {
                self.units.join(&ids);
                let is_cut = self.scope.has_hidden_keys || ids.len() < revision.len();
                self.cut_by_prefix.extend(ids.first().filter(|_| is_cut));
            }
        }
        for event in later {
            self.record_later(event);
        }
        Ok(())
    }

    /// Checks each unit, and returns the keys of two phases. The second has the deletes of split
    /// units, so that a moved value loses its new key only once it is back under its old one.
    pub(super) fn schedule(&mut self) -> [Vec<KeyId>; 2] {
        self.units.flatten();
        let mut order: Vec<_> = self.keys.ids().collect();
        order.sort_by_cached_key(|id| self.units.find(*id));

        let bytes_max = size::request_bytes_max(self.scope.value_bytes_max);
        for unit in order.chunk_by(|a, b| self.units.find(*a) == self.units.find(*b)) {
            let fits = unit.len() <= TXN_OPS_MAX
                && self.request_bytes(unit) <= bytes_max
                && self.current_bytes(unit) <= size::CURRENT_BYTES_MAX;
            if !fits && unit.len() > 1 {
                self.split.extend(unit.first());
            }
        }
        self.blocked.extend(self.cut_by_prefix.iter().map(|id| self.units.find(*id)));
        self.keys.ids().for_each(|id| self.check(id));

        let is_last =
            |id: &mut KeyId| self.is_split(*id) && self.keys[*id].outcome == UndoOutcome::Deleted;
        let deletes = order.extract_if(.., is_last).collect();
        [order, deletes]
    }

    /// Takes the changes that happen after [`Self::schedule`].
    pub(super) fn update(&mut self, events: &[Event]) {
        for event in events {
            if let Some(id) = self.record_later(event) {
                self.check(id);
            }
        }
    }

    /// Returns the first keys of a phase that must be in one transaction.
    pub(super) fn first_step<'k>(&self, phase: &'k [KeyId]) -> Option<&'k [KeyId]> {
        phase
            .chunk_by(|a, b| self.units.find(*a) == self.units.find(*b) && !self.is_split(*a))
            .next()
    }

    pub(super) fn request_bytes(&self, keys: &[KeyId]) -> usize {
        keys.iter().map(|id| self.keys[*id].request_bytes).sum()
    }

    pub(super) fn current_bytes(&self, keys: &[KeyId]) -> u64 {
        keys.iter().map(|id| self.keys[*id].current_bytes).sum()
    }

    /// Reads the old rows of a step. Returns `None` if it has nothing to write, or must not.
    pub(super) fn load(&mut self, step: &[KeyId]) -> io::Result<Option<Vec<Revert>>> {
        let mut reverts = Vec::new();
        for &id in step {
            let row = self.keys.old_row(id)?;
            self.check(id);
            let state = &self.keys[id];
            reverts.push(Revert {
                id,
                row,
                version: state.version,
                is_write: state.outcome.is_write(),
            });
        }
        Ok(step.iter().any(|id| self.outcome(*id).is_write()).then_some(reverts))
    }

    pub(super) fn mark_reverted(&mut self, id: KeyId) {
        self.keys[id].is_reverted = true;
        self.reverted += 1;
    }

    /// The number of keys that are reverted, or will be.
    pub(super) fn writes(&self) -> u64 {
        self.count(UndoOutcome::Restored) + self.count(UndoOutcome::Deleted)
    }

    /// The number of those whose transaction is not reverted atomically.
    pub(super) fn split_writes(&self) -> usize {
        self.keys.ids().filter(|id| self.is_split(*id) && self.outcome(*id).is_write()).count()
    }

    /// Whether a split unit is blocked after this run or an earlier one has reverted a part of it.
    pub(super) fn has_stopped_halfway(&self) -> bool {
        let is_held = self.count(UndoOutcome::HeldBack) > 0;
        self.keys.ids().any(|id| {
            let state = &self.keys[id];
            let has_returned = state.has_later_change && state.outcome == UndoOutcome::Unchanged;
            let is_blocked = self.is_split(id) && self.blocked.contains(&self.units.find(id));
            is_blocked && (state.is_reverted || (has_returned && is_held))
        })
    }

    pub(super) fn count(&self, outcome: UndoOutcome) -> u64 {
        self.with_outcome(outcome).count() as u64
    }

    /// Returns a few of the keys that have this outcome.
    pub(super) fn examples(&mut self, outcome: UndoOutcome) -> Vec<Bytes> {
        let ids: Vec<_> = self.with_outcome(outcome).take(EXAMPLES_MAX).collect();
        ids.into_iter().filter_map(|id| Some(self.keys.old_row(id).ok()?.key)).collect()
    }

    fn record_later(&mut self, event: &Event) -> Option<KeyId> {
        let id = self.keys.record_later(event)?;
        self.last_conflict = event.row.version;
        Some(id)
    }

    /// Blocks the key's unit if the key cannot be reverted.
    fn check(&mut self, id: KeyId) {
        let state = &self.keys[id];
        let blocks = match state.outcome {
            // A later write may restore one key by chance, as a deposit after a transfer does. In a
            // split unit, that is also what an interrupted undo leaves.
            UndoOutcome::Unchanged => state.has_later_change && !self.is_split(id),
            outcome => !outcome.is_write(),
        };
        if blocks {
            self.blocked.insert(self.units.find(id));
        }
    }

    fn outcome(&self, id: KeyId) -> UndoOutcome {
        let state = &self.keys[id];
        let is_pending = state.outcome.is_write() && !state.is_reverted;
        if is_pending && self.blocked.contains(&self.units.find(id)) {
            UndoOutcome::HeldBack
        } else {
            state.outcome
        }
    }

    fn with_outcome(&self, outcome: UndoOutcome) -> impl Iterator<Item = KeyId> {
        self.keys.ids().filter(move |id| self.outcome(*id) == outcome)
    }

    fn is_split(&self, id: KeyId) -> bool {
        self.split.contains(&self.units.find(id))
    }
}
