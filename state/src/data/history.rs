//! Records a collection's changes, for watches, reads of past revisions and transaction results.
//!
//! History is part of the state, because the Raft log is purged, holds commands instead of their
//! results, and does not move with a shard. It consists of three kinds of system rows:
//!
//! * [`Metadata`], one row. A shard records a collection's history if and only if it exists.
//! * The [change log](crate::format::change), in the order of versions.
//! * The undo log: `escaped user key | version:8` -> `operation:2 | the row that was replaced`.
//!
//! Every change keeps the row that it replaced. A *chained* change has it in its own row, which is
//! only appended. A *keyed* one has an undo row, which costs more, but can be found by key.
//! [`chained_row`] chooses.
//!
//! [`past`] reads old revisions from this, and [`changes`] reads events. The change log also has a
//! copy of each short value, so that a watch reads it in order instead of looking it up.
//!
//! # Invariants
//!
//! * HISTORY-2: the history is complete for all versions above `trimmed`.
//! * HISTORY-3: an ordered collection's revision increases by exactly one for each step that
//!   changes user rows, and the shard's sequence is never below it.

mod changed_keys;
pub(crate) mod changes;
pub(crate) mod past;

use api::watch::EventKind;
use api::{Outcome, RowKind, Verdict};
use disk::Fault;
use failpoints::InjectedBug;

use super::batch::StepBudget;
use super::mutation::Mutation;
use super::slot::Slot;
use crate::format::change::{COPIED_BYTES_MAX, Change, keyed_key};
use crate::format::key;
use crate::format::row::Row;
use crate::format::system_rows::Metadata;
use crate::rows::partition::{Keyed, PartitionReader, numbered};

/// An escaped key consists of groups of this many bytes, each followed by a length byte.
const GROUP_BYTES: u8 = 8;

/// The longest encoded row that a chained change holds. With its copy of the new value, the change
/// then still shares a page. A watch also finds each value that has no copy in one search.
pub(crate) const CHAINED_BYTES_MAX: usize = 512;

/// Of this many writes of a key, one is keyed. That bounds the chain that a past read follows.
const KEYED_INTERVAL: u64 = 16;

const _: () = assert!(CHAINED_BYTES_MAX <= COPIED_BYTES_MAX);

/// A decoded undo row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Undo<'t> {
    /// The version and the operation of the change.
    pub(crate) point: (u64, u16),
    /// The row before the change.
    pub(crate) previous: Option<Row<'t>>,
}

/// Returns the replaced row if a change of this slot is chained, provided that its entry allows
/// that. These rules are part of the log's format.
pub(super) fn chained_row(slot: &Slot, kind: EventKind) -> Option<&[u8]> {
    // A hashed collection has no count of writes, and no past reads either.
    let writes = slot.attributes().lineage.map(|lineage| lineage.writes);
    let is_due = writes.is_some_and(|writes| writes.is_multiple_of(KEYED_INTERVAL));

    // A past read of a range finds a deleted key only by its undo row.
    slot.encoded.as_deref().filter(|_| kind == EventKind::Put && !is_due)
}

pub(super) fn undo_key(key: &[u8], version: u64) -> Vec<u8> {
    let mut undo_key = escape(key);
    undo_key.extend(version.to_be_bytes());
    undo_key
}

pub(super) fn undo_value(operation: u16, previous: Option<Row<'_>>) -> Vec<u8> {
    let mut value = Vec::with_capacity(2 + previous.map_or(0, |row| row.stored_bytes()));
    value.extend(operation.to_be_bytes());
    previous.iter().for_each(|row| row.write_to(&mut value).expect("writing to memory succeeds"));
    value
}

/// Encodes a key so that order is kept and no encoding is a prefix of another. Each group is padded
/// with zeros and followed by its length, and the last group is never full.
fn escape(key: &[u8]) -> Vec<u8> {
    let size = usize::from(GROUP_BYTES);
    let mut escaped = Vec::with_capacity((key.len() / size + 1) * (size + 1) + 8);
    let (groups, last) = key.as_chunks::<{ GROUP_BYTES as usize }>();
    for group in groups.iter().map(|group| &group[..]).chain([last]) {
        escaped.extend(group);
        escaped.resize(escaped.len() + size - group.len(), 0);
        escaped.push(u8::try_from(group.len()).expect("a group is short"));
    }
    escaped
}

/// Splits the key of an undo row into the user key and the version.
fn split_undo_key(undo_key: &[u8]) -> Option<(Vec<u8>, u64)> {
    let (escaped, version) = undo_key.split_last_chunk()?;
    let mut key = Vec::with_capacity(escaped.len());
    for group in escaped.chunks(usize::from(GROUP_BYTES) + 1) {
        let (length, bytes) = group.split_last()?;
        key.extend(bytes.get(..usize::from(*length))?);
    }
    Some((key, u64::from_be_bytes(*version)))
}

impl<'t> PartitionReader<'t> {
    /// The undo rows of `key` from `version` on, oldest first.
    pub(crate) fn undo_rows<'k>(
        self,
        key: &'k [u8],
        version: u64,
    ) -> Result<impl Iterator<Item = Result<Undo<'t>, Fault>> + use<'t, 'k>, Fault> {
        let first = undo_key(key, version);
        let past = undo_key(key, u64::MAX);
        let rows = self.range(RowKind::Undo, &first, Some(&past))?;
        Ok(rows.map(move |found| self.open_undo(key, found?)))
    }

    fn open_undo(self, key: &[u8], (undo_key, row): (&[u8], Row<'t>)) -> Result<Undo<'t>, Fault> {
        let parts = undo_key.last_chunk().zip(row.value.split_first_chunk());
        let (version, (operation, stored)) = parts.ok_or_else(|| self.corrupt("short undo row"))?;
        Ok(Undo {
            point: (u64::from_be_bytes(*version), u16::from_be_bytes(*operation)),
            previous: self.open_replaced(key, stored)?,
        })
    }

    /// Decodes the row that a change replaced, which is empty for a creation.
    fn open_replaced(self, key: &[u8], stored: &'t [u8]) -> Result<Option<Row<'t>>, Fault> {
        let row = (!stored.is_empty()).then(|| Row::open(self.partition.collection, key, stored));
        row.transpose().map_err(|what| self.corrupt(what))
    }

    /// The row that a change replaced.
    fn replaced_by(self, change: &Change<'t>) -> Result<Option<Row<'t>>, Fault> {
        if let Some(stored) = change.replaced {
            return self.open_replaced(change.key, stored);
        }
        let undo_key = undo_key(change.key, change.version);
        let undo = self.get(RowKind::Undo, &undo_key)?;
        let undo = undo.ok_or_else(|| self.corrupt("HISTORY-1: a change has no undo row"))?;
        Ok(self.open_undo(change.key, (&undo_key, undo))?.previous)
    }

    /// The key of the change log row that an undo row belongs to.
    pub(crate) fn change_of_undo(self, undo: Keyed<'t>) -> Result<Vec<u8>, Fault> {
        let (key, _) = split_undo_key(undo.0).ok_or_else(|| self.corrupt("bad undo key"))?;
        let (version, operation) = self.open_undo(&key, undo)?.point;
        Ok(keyed_key(version, operation, &key))
    }

    /// The first user key at or after `start` that has an undo row.
    fn next_undone_key(self, start: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let Some((undo_key, _)) = self.first(RowKind::Undo, &escape(start))? else {
            return Ok(None);
        };
        let (key, _) = split_undo_key(undo_key).ok_or_else(|| self.corrupt("bad undo key"))?;
        Ok(Some(key))
    }
}

impl Mutation<'_, '_> {
    /// Starts to record history, unless the partition does so already.
    pub(super) fn start_history(&mut self, ordered: bool) -> Result<(), Fault> {
        if self.metadata.is_some() {
            return Ok(());
        }
        self.metadata = Some(if ordered {
            // With a gap of only one, a watcher of a dropped collection could resume in its
            // successor, and would keep the dropped rows in its cache.
            let gap = if InjectedBug::RevisionWithoutGap.is_active() { 1 } else { 2 };
            let last = self.last_sequence()?;
            let revision = if last == 0 { 1 } else { last + gap };
            self.advance_sequence(revision)?;
            Metadata::starting_at(revision)
        } else {
            Metadata { trimmed: self.advance_past_group()?, ..Metadata::default() }
        });
        self.finish().map(drop)
    }

    /// Stops recording the history of a hashed collection. What was recorded is trimmed later.
    pub(super) fn stop_history(&mut self) -> Result<(), Fault> {
        if self.metadata.take_if(|metadata| !metadata.ordered).is_some() {
            // The shard may move before history starts again. Its sequence must carry the fact that
            // every position so far precedes the gap.
            if !InjectedBug::HistoryStopsSilently.is_active() {
                self.advance_past_group()?;
            }
        }
        self.finish().map(drop)
    }

    /// Makes `revision` the oldest one that clients may read. The outcome has the current
    /// revision, or that of the compaction which this one repeats.
    pub(super) fn compact(&mut self, revision: u64) -> Result<Outcome, Fault> {
        let Some(metadata) = &mut self.metadata else {
            return Ok(Outcome::bare(Verdict::NotFound, 0));
        };
        if revision > metadata.revision {
            return Ok(Outcome::bare(Verdict::FutureRevision, metadata.revision));
        }
        if revision <= metadata.compacted && metadata.was_compacted {
            return Ok(Outcome::bare(Verdict::Compacted, metadata.compacted));
        }
        if revision >= metadata.compacted {
            metadata.compacted = revision;
            metadata.was_compacted = true;
        }
        self.finish().map(|_| Outcome::bare(Verdict::Done, self.revision()))
    }

    /// Makes the changes of an ordered collection unreachable up to the revision `through`.
    pub(super) fn discard_history(&mut self, through: u64) -> Result<(), Fault> {
        if let Some(metadata) = self.metadata.as_mut().filter(|metadata| metadata.ordered) {
            metadata.trimmed = metadata.trimmed.max(through.min(metadata.revision));
        }
        self.finish().map(drop)
    }

    /// Deletes the oldest changes that precede `before_ms` and are not above version `through`, and
    /// any that are unreachable already. The newest revision stays, because clients start watches
    /// there.
    pub(super) fn trim(
        &mut self,
        before_ms: u64,
        through: u64,
        budget: &mut StepBudget,
    ) -> Result<(), Fault> {
        let reader = self.reader();
        let mut change_keys = Vec::new();
        let mut undo_keys = Vec::new();
        let mut trimmed = self.metadata.map_or(u64::MAX, |metadata| metadata.trimmed);
        let through = if self.is_ordered() { through.min(self.revision() - 1) } else { through };

        for found in reader.range(RowKind::Change, b"", None)? {
            let (change_key, row) = found?;
            let change = reader.open_change((change_key, row))?;
            let is_old = change.version <= through && change.time_ms < before_ms;
            if budget.rows() == 0 || !(change.version <= trimmed || is_old) {
                break;
            }

            trimmed = trimmed.max(change.version);
            change_keys.push(self.system_key(RowKind::Change, change_key));

            let undo_key = change.replaced.is_none().then(|| undo_key(change.key, change.version));
            let undo = undo_key.as_ref().map(|key| reader.get(RowKind::Undo, key)).transpose()?;
            let kept = change.replaced.or(undo.flatten().map(|undo| undo.value));
            budget.spend(kept.map_or(0, |kept| kept.len() as u64));
            undo_keys.push(undo_key);
        }

        let are_removed = self.remove_adjacent(&change_keys)?;
        for (change_key, undo_key) in change_keys.iter().zip(undo_keys) {
            if !are_removed {
                self.set_system(RowKind::Change, key::without_prefix(change_key), None)?;
            }
            if let Some(undo_key) = undo_key {
                self.set_system(RowKind::Undo, &undo_key, None)?;
            }
        }
        self.metadata.iter_mut().for_each(|metadata| metadata.trimmed = trimmed);
        self.finish().map(drop)
    }
}

/// The first key of the change log that follows all changes of `version`.
fn after_version(version: u64) -> Vec<u8> {
    numbered(version, &[0xff; 2])
}

#[cfg(test)]
mod tests {
    use api::limits::KEY_BYTES_MAX;
    use proptest::prelude::*;

    use super::*;
    use crate::format::key::{LMDB_KEY_BYTES_MAX, PREFIX_BYTES};

    proptest! {
        #[test]
        fn undo_keys_sort_by_key_and_then_by_version(
            keys in prop::array::uniform2(
                prop::collection::vec(prop::sample::select(vec![0_u8, 1, 8, 255]), 0..20)
            ),
            versions: [u64; 2],
        ) {
            let [one, other] = [0, 1].map(|at| undo_key(&keys[at], versions[at]));
            prop_assert_eq!(one.cmp(&other), (&keys[0], versions[0]).cmp(&(&keys[1], versions[1])));
            prop_assert_eq!(split_undo_key(&one), Some((keys[0].clone(), versions[0])));
        }
    }

    #[test]
    fn the_longest_undo_key_fits_lmdb() {
        assert!(PREFIX_BYTES + undo_key(&[0; KEY_BYTES_MAX + 1], 0).len() <= LMDB_KEY_BYTES_MAX);
    }
}
