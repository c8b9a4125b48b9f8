//! Decides from a collection's changes what an undo does with each key.
//!
//! The plan holds digests instead of keys and values, so its size does not depend on theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hash, RandomState};
use std::time::Duration;

use bytes::Bytes;
use client::Entry;
use client::watch::{Event, EventKind};

use super::spool::OldRow;
use crate::value_limit;

/// How many keys of each fate are kept for messages.
const EXAMPLES_MAX: usize = 10;

/// What the undo does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    /// The old row is put back.
    Restored,
    /// The chosen revisions created the row, so it is deleted.
    Deleted,
    /// The key already has its old state.
    Unchanged,
    /// A later revision changed the key.
    ChangedSince,
    /// The old row has expired, or the row to put back or to delete has a lease.
    Skipped,
    /// The cluster would reject the old value.
    TooLarge,
}

impl Fate {
    /// Each fate with its name in the output.
    pub(super) const NAMES: [(Self, &'static str); 6] = [
        (Self::Restored, "restored"),
        (Self::Deleted, "deleted"),
        (Self::Unchanged, "unchanged"),
        (Self::ChangedSince, "changed_since"),
        (Self::Skipped, "skipped"),
        (Self::TooLarge, "too_large"),
    ];

    fn is_write(self) -> bool {
        matches!(self, Self::Restored | Self::Deleted)
    }
}

/// A hash of 128 bits. Its key is random, so nobody can prepare a collision.
type Digest = [u64; 2];

#[derive(Clone, Copy)]
struct KeyState {
    /// The state before the first chosen change.
    old: Digest,
    /// The fate that follows from the old state alone.
    intended: Fate,
    fate: Fate,
    /// The version of the current row, or 0 if there is none.
    version: u64,
}

/// The keys that have one fate.
#[derive(Default)]
struct Tally {
    count: u64,
    examples: BTreeSet<Bytes>,
}

/// The fates of all keys that the chosen revisions changed.
#[derive(Default)]
pub(super) struct UndoPlan {
    last_revision: u64,
    pub(super) value_bytes_max: usize,
    hasher: RandomState,
    /// The keys that are not reverted yet.
    keys: BTreeMap<Digest, KeyState>,
    tallies: BTreeMap<Fate, Tally>,
    reverted: u64,
}

impl UndoPlan {
    /// Plans to revert all changes that it gets, up to `last_revision`.
    pub(super) fn new(last_revision: u64, value_bytes_max: usize) -> Self {
        Self { last_revision, value_bytes_max, ..Self::default() }
    }

    /// Takes the next change. At a key's first change, returns the state that may have to be
    /// written back.
    pub(super) fn record(&mut self, event: &Event) -> Option<OldRow> {
        let key = &event.row.key;
        let is_later = event.row.version > self.last_revision;
        let previous = event.previous.as_ref();
        let known = self.keys.get(&self.digest(key)).copied();
        let (old, intended) = match known {
            Some(state) => (state.old, state.intended),
            None if is_later => return None,
            None => (self.state_digest(previous), self.intended_fate(previous)),
        };
        let row = (event.kind == EventKind::Put).then_some(&event.row);
        // The digest has no deadline, and the mistake may have changed only that.
        let sets_ttl = !is_later && event.row.ttl.is_some();
        let fate = match intended {
            Fate::Skipped => Fate::Skipped,
            _ if !sets_ttl && self.state_digest(row) == old => Fate::Unchanged,
            _ if is_later => Fate::ChangedSince,
            // The row may be a lock, whose holder would keep working beside the next one.
            Fate::Deleted if event.row.lease.is_some() => Fate::Skipped,
            _ => intended,
        };
        let version = row.map_or(0, |row| row.version);
        self.set(key, KeyState { old, intended, fate, version });
        (known.is_none() && intended.is_write()).then(|| OldRow {
            key: key.clone(),
            value: previous.map(|row| row.value.clone()),
            ttl: previous.and_then(|row| row.ttl),
        })
    }

    /// Returns the version that the chosen revisions left, or `None` if `old` must not be written.
    /// A row that has expired since it was recorded becomes skipped.
    pub(super) fn version_to_replace(&mut self, old: &OldRow) -> Option<u64> {
        let state = *self.keys.get(&self.digest(&old.key)).filter(|state| state.fate.is_write())?;
        if old.ttl == Some(Duration::ZERO) {
            self.set(&old.key, KeyState { intended: Fate::Skipped, fate: Fate::Skipped, ..state });
            return None;
        }
        Some(state.version)
    }

    /// Makes the key's fate final.
    pub(super) fn mark_reverted(&mut self, key: &Bytes) {
        let digest = self.digest(key);
        self.keys.remove(&digest);
        self.reverted += 1;
    }

    pub(super) fn reverted(&self) -> u64 {
        self.reverted
    }

    /// The number of keys that are reverted, or will be.
    pub(super) fn writes(&self) -> u64 {
        self.count(Fate::Restored) + self.count(Fate::Deleted)
    }

    pub(super) fn count(&self, fate: Fate) -> u64 {
        self.tallies.get(&fate).map_or(0, |tally| tally.count)
    }

    /// Returns a few of the keys that have this fate.
    pub(super) fn examples(&self, fate: Fate) -> impl Iterator<Item = &Bytes> {
        self.tallies.get(&fate).into_iter().flat_map(|tally| &tally.examples)
    }

    fn intended_fate(&self, old: Option<&Entry>) -> Fate {
        let limit = |row: &Entry| {
            value_limit::in_ordered(&row.key, row.ttl.is_some(), self.value_bytes_max)
        };
        match old {
            None => Fate::Deleted,
            Some(row) if row.lease.is_some() || row.ttl == Some(Duration::ZERO) => Fate::Skipped,
            Some(row) if row.value.len() > limit(row) => Fate::TooLarge,
            Some(_) => Fate::Restored,
        }
    }

    fn set(&mut self, key: &Bytes, state: KeyState) {
        let digest = self.digest(key);
        if let Some(replaced) = self.keys.insert(digest, state) {
            let tally = self.tallies.entry(replaced.fate).or_default();
            tally.count -= 1;
            tally.examples.remove(key);
        }
        let tally = self.tallies.entry(state.fate).or_default();
        tally.count += 1;
        if tally.examples.len() < EXAMPLES_MAX {
            tally.examples.insert(key.clone());
        }
    }

    fn state_digest(&self, row: Option<&Entry>) -> Digest {
        self.digest(&row.map(|row| (&row.value, row.ttl.is_some(), row.lease.is_some())))
    }

    fn digest(&self, value: &impl Hash) -> Digest {
        [0_u8, 1].map(|half| self.hasher.hash_one((half, value)))
    }
}
