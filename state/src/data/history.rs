//! Records a collection's changes, for watches, reads of past revisions and transaction results.
//!
//! History is part of the state, because the Raft log is purged, holds commands instead of their
//! results, and does not move with a shard. It consists of three kinds of system rows:
//!
//! * [`Metadata`], one row. A shard records a collection's history if and only if it exists.
//! * The change log: `version:8 | operation:2 | user key` -> [`ChangeRecord`].
//! * The undo log: `escaped user key | version:8` -> `operation:2 | the row that was replaced`.
//!
//! The value that a change wrote is in the key's next undo row, or else in its live row. [`past`]
//! reads old revisions from this, and [`changes`] reads events. The change log also has a copy of
//! each short value, so that a watch reads it in order instead of looking it up.
//!
//! # Invariants
//!
//! * HISTORY-2: the history is complete for all versions above `trimmed`.
//! * HISTORY-3: an ordered collection's revision increases by exactly one for each step that
//!   changes user rows, and the shard's sequence is never below it.

mod changed_keys;
pub(crate) mod changes;
pub(crate) mod past;

use api::{Outcome, RowKind, Verdict};
use disk::Fault;
use failpoints::InjectedBug;

use super::batch::StepBudget;
use super::mutation::Mutation;
use crate::format::row::Row;
use crate::format::system_rows::{ChangeRecord, Metadata};
use crate::rows::partition::{Keyed, PartitionReader, numbered};

/// An escaped key consists of groups of this many bytes, each followed by a length byte.
const GROUP_BYTES: u8 = 8;

/// A decoded key of the change log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeKey<'t> {
    pub(crate) version: u64,
    pub(crate) operation: u16,
    pub(crate) key: &'t [u8],
}

/// A decoded undo row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Undo<'t> {
    /// The version and the operation of the change.
    pub(crate) point: (u64, u16),
    /// The row before the change.
    pub(crate) previous: Option<Row<'t>>,
}

pub(super) fn change_key(version: u64, operation: u16, key: &[u8]) -> Vec<u8> {
    [&version.to_be_bytes()[..], &operation.to_be_bytes(), key].concat()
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
    pub(crate) fn split_change_key(self, key: &'t [u8]) -> Result<ChangeKey<'t>, Fault> {
        let (version, rest) = self.split_number(key)?;
        let (operation, key) = rest.split_first_chunk().ok_or_else(|| self.corrupt("short key"))?;
        Ok(ChangeKey { version, operation: u16::from_be_bytes(*operation), key })
    }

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

    fn open_undo(self, key: &[u8], (undo_key, row): Keyed<'t>) -> Result<Undo<'t>, Fault> {
        let parts = undo_key.last_chunk().zip(row.value.split_first_chunk());
        let (version, (operation, stored)) = parts.ok_or_else(|| self.corrupt("short undo row"))?;
        let collection = self.partition.collection;
        let previous = (!stored.is_empty()).then(|| Row::open(collection, key, stored));
        Ok(Undo {
            point: (u64::from_be_bytes(*version), u16::from_be_bytes(*operation)),
            previous: previous.transpose().map_err(|what| self.corrupt(what))?,
        })
    }

    /// The key of the change log row that an undo row belongs to.
    pub(crate) fn change_of_undo(self, undo: Keyed<'t>) -> Result<Vec<u8>, Fault> {
        let (key, _) = split_undo_key(undo.0).ok_or_else(|| self.corrupt("bad undo key"))?;
        let (version, operation) = self.open_undo(&key, undo)?.point;
        Ok(change_key(version, operation, &key))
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
        let mut doomed = Vec::new();
        let mut trimmed = self.metadata.map_or(u64::MAX, |metadata| metadata.trimmed);
        let through = if self.is_ordered() { through.min(self.revision() - 1) } else { through };

        for found in reader.range(RowKind::Change, b"", None)? {
            let (change_key, row) = found?;
            let ChangeKey { version, key, .. } = reader.split_change_key(change_key)?;
            let is_old =
                version <= through && reader.decode::<ChangeRecord>(&row)?.time_ms < before_ms;
            if budget.rows() == 0 || !(version <= trimmed || is_old) {
                break;
            }

            trimmed = trimmed.max(version);
            let undo_key = undo_key(key, version);
            let undo = reader.get(RowKind::Undo, &undo_key)?;
            budget.spend(undo.map_or(0, |undo| undo.value.len() as u64));
            doomed.push((change_key.to_vec(), undo_key));
        }

        for (change_key, undo_key) in doomed {
            self.set_system(RowKind::Change, &change_key, None)?;
            self.set_system(RowKind::Undo, &undo_key, None)?;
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
