//! Decides from a collection's changes what an undo could do with each key by itself.
//!
//! Memory holds digests instead of keys and values, so its use does not depend on their size.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::io;
use std::ops::{Index, IndexMut};
use std::time::Duration;

use client::Entry;
use client::watch::{Event, EventKind};

use super::size;
use super::spool::{OldRow, RowSpool};
use crate::value_limit;

/// What the undo does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UndoOutcome {
    /// The old row is put back.
    Restored,
    /// The chosen revisions created the row, so it is deleted.
    Deleted,
    /// The key already has its old state.
    Unchanged,
    /// A later revision changed the key.
    ChangedSince,
    /// The old row has expired, or the old or the current row has a lease.
    Skipped,
    /// The cluster would reject the old value.
    TooLarge,
    /// The key could be reverted, but another key of its transaction cannot.
    HeldBack,
}

impl UndoOutcome {
    /// Each outcome with its name in the output.
    pub(super) const NAMES: [(Self, &'static str); 7] = [
        (Self::Restored, "restored"),
        (Self::Deleted, "deleted"),
        (Self::Unchanged, "unchanged"),
        (Self::ChangedSince, "changed_since"),
        (Self::Skipped, "skipped"),
        (Self::TooLarge, "too_large"),
        (Self::HeldBack, "held_back"),
    ];

    pub(super) fn is_write(self) -> bool {
        matches!(self, Self::Restored | Self::Deleted)
    }
}

/// A hash of 128 bits. Its key is random, so nobody can prepare a collision.
type Digest = [u64; 2];

/// Numbers the keys in the order of their first change.
pub(super) type KeyId = usize;

pub(super) struct KeyState {
    /// The state before the first chosen change, and its place in the spool.
    old: Digest,
    offset: u64,
    /// The outcome that follows from the old state alone.
    intended: UndoOutcome,
    pub(super) outcome: UndoOutcome,
    /// The version of the current row, or 0 if there is none.
    pub(super) version: u64,
    /// The size of the current row.
    pub(super) current_bytes: u64,
    /// The most that reverting the key adds to a request.
    pub(super) request_bytes: usize,
    pub(super) has_later_change: bool,
    /// Once the key is reverted, its outcome is final.
    pub(super) is_reverted: bool,
}

/// The keys that the chosen revisions changed.
pub(super) struct ChangedKeys {
    value_bytes_max: usize,
    hasher: RandomState,
    ids: BTreeMap<Digest, KeyId>,
    states: Vec<KeyState>,
    spool: RowSpool,
}

impl ChangedKeys {
    pub(super) fn new(value_bytes_max: usize) -> Self {
        Self {
            value_bytes_max,
            hasher: RandomState::new(),
            ids: BTreeMap::new(),
            states: Vec::new(),
            spool: RowSpool::new(),
        }
    }

    pub(super) fn ids(&self) -> std::ops::Range<KeyId> {
        0..self.states.len()
    }

    /// Takes a change of one of the chosen revisions.
    pub(super) fn record_chosen(&mut self, event: &Event) -> io::Result<KeyId> {
        let digest = self.digest(&event.row.key);
        let id = match self.ids.get(&digest) {
            Some(id) => *id,
            None => self.add(event)?,
        };
        self.ids.insert(digest, id);
        self.update(id, event);
        Ok(id)
    }

    /// Takes a later change. Returns its key if the undo has that, and has not reverted it.
    pub(super) fn record_later(&mut self, event: &Event) -> Option<KeyId> {
        let id =
            *self.ids.get(&self.digest(&event.row.key)).filter(|id| !self[**id].is_reverted)?;
        self[id].has_later_change = true;
        self.update(id, event);
        Some(id)
    }

    /// Reads a key's old state. A row that has expired since it was recorded becomes skipped.
    pub(super) fn old_row(&mut self, id: KeyId) -> io::Result<OldRow> {
        let row = self.spool.read(self[id].offset)?;
        let state = &mut self[id];
        if state.outcome.is_write() && row.ttl == Some(Duration::ZERO) {
            state.intended = UndoOutcome::Skipped;
            state.outcome = UndoOutcome::Skipped;
        }
        Ok(row)
    }

    fn add(&mut self, event: &Event) -> io::Result<KeyId> {
        let previous = event.previous.as_ref();
        let intended = self.intended_outcome(previous);
        let row = OldRow {
            key: event.row.key.clone(),
            value: previous.filter(|_| intended.is_write()).map(|row| row.value.clone()),
            ttl: previous.and_then(|row| row.ttl),
        };

        let state = KeyState {
            old: self.state_digest(previous),
            offset: self.spool.push(&row)?,
            intended,
            outcome: intended,
            version: 0,
            current_bytes: 0,
            request_bytes: size::request_bytes(&row, self.value_bytes_max),
            has_later_change: false,
            is_reverted: false,
        };
        self.states.push(state);
        Ok(self.states.len() - 1)
    }

    fn update(&mut self, id: KeyId, event: &Event) {
        let row = (event.kind == EventKind::Put).then_some(&event.row);
        let digest = self.state_digest(row);
        let state = &mut self[id];

        // The digest has no deadline, and the mistake may have changed only that.
        let sets_ttl = !state.has_later_change && event.row.ttl.is_some();
        state.outcome = match state.intended {
            UndoOutcome::Skipped => UndoOutcome::Skipped,
            _ if !sets_ttl && digest == state.old => UndoOutcome::Unchanged,
            _ if state.has_later_change => UndoOutcome::ChangedSince,
            // The row may be a lock, whose holder would keep working beside the next one.
            _ if event.row.lease.is_some() => UndoOutcome::Skipped,
            intended => intended,
        };
        state.version = row.map_or(0, |row| row.version);
        state.current_bytes = row.map_or(0, |row| row.key.len() + row.value.len()) as u64;
    }

    fn intended_outcome(&self, old: Option<&Entry>) -> UndoOutcome {
        let limit = |row: &Entry| {
            value_limit::in_ordered(&row.key, row.ttl.is_some(), self.value_bytes_max)
        };
        match old {
            None => UndoOutcome::Deleted,
            Some(row) if row.lease.is_some() || row.ttl == Some(Duration::ZERO) => {
                UndoOutcome::Skipped
            }
            Some(row) if row.value.len() > limit(row) => UndoOutcome::TooLarge,
            Some(_) => UndoOutcome::Restored,
        }
    }

    fn state_digest(&self, row: Option<&Entry>) -> Digest {
        self.digest(&row.map(|row| (&row.value, row.ttl.is_some(), row.lease.is_some())))
    }

    fn digest(&self, value: &impl Hash) -> Digest {
        [0_u8, 1].map(|half| self.hasher.hash_one((half, value)))
    }
}

impl Index<KeyId> for ChangedKeys {
    type Output = KeyState;

    fn index(&self, id: KeyId) -> &KeyState {
        self.states.get(id).expect("ids come from this table")
    }
}

impl IndexMut<KeyId> for ChangedKeys {
    fn index_mut(&mut self, id: KeyId) -> &mut KeyState {
        self.states.get_mut(id).expect("ids come from this table")
    }
}
