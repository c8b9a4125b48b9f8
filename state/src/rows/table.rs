//! The only interface for reading or changing rows, both user rows and system rows.
//!
//! A row is stored in the table `rows` or, if it is long, in a blob. A change also updates the
//! collection's counts, the value index and the [`Summary`]. [`RowTable`] hides all of that. Every
//! change of a row goes through `RowTable::replace`, in log order. The only exception is `bulk`,
//! which removes rows that clients can no longer read.
//!
//! The state thread owns the only mutable row table of a group. It publishes
//! [`RowTable::frozen`] copies for views. Here, a *transaction* is all that one checkpoint writes.
//!
//! # Invariants
//!
//! * K2: a row's version is at most the shard's sequence, and each write of a key gets a higher
//!   version than the last, even after a delete.
//! * K3, K4: a row, its index entry and its counts change together.

mod blobs;
mod bulk;
mod cache;
mod gap;
pub(crate) mod limits;
mod loose;
mod revisions;
mod run;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use api::row::Attributes;
use api::{CollectionId, RowKind, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use super::scan;
use super::summary::Summary;
use crate::format::blob::{self, Pointer};
use crate::format::counts::Counts;
use crate::format::fences::Fence;
use crate::format::index;
use crate::format::indexed::Indexed;
use crate::format::key::{self, KeyBounds, Partition};
use crate::format::move_changes::ChangeRecorder;
use crate::format::row::{self, Row};
use crate::format::shards::Shard;
use crate::format::tables::Tables;
use crate::overlay::{Pair, RoTxn, RwTxn};
use blobs::BlobWriter;
use cache::Cache;
use limits::DirtyPages;
use run::Run;

pub(crate) use super::scan::{FoundRow, Rows};
pub(crate) use blobs::{INLINE_BYTES_MAX, is_long};
pub(crate) use limits::Limits;

/// A row's key in `rows`.
pub(crate) type RowKey = crate::overlay::Key;

/// The rows of a group as of one transaction, and the records that describe them.
pub(crate) struct RowTable {
    pub(crate) tables: Arc<Tables>,
    pub(crate) shards: Cache<Shard>,
    pub(crate) fences: Cache<Fence>,
    pub(crate) indexed: Cache<Indexed>,
    pub(crate) counts: Cache<Counts>,
    pub(crate) summary: Summary,
    /// Records the rows that the current command changes, if its shard is being copied.
    pub(crate) recorder: Option<ChangeRecorder>,
    loose: loose::LoosePages,
    /// Whether the current entry is [metered](api::Payload::is_metered).
    pub(crate) is_metered: bool,
    /// Whether it may write [chained changes](api::Payload::chains_changes).
    pub(crate) chains_changes: bool,
    /// The work that commands have caused since the last commit, in bytes.
    pub(crate) work: u64,
    /// The size of the history that was written since the store last reset this.
    pub(crate) history_bytes: u64,
    pub(crate) limits: Limits,
    /// The number of index entries that were written or removed since the last commit.
    index_changes: usize,
    /// The number of records of counts that were written since the last commit.
    count_changes: usize,
    user_run: Run,
    undo_run: Run,
    /// The version of each metadata row whose latest revision is only in the summary.
    unwritten_revisions: BTreeMap<Partition, u64>,
    /// The changes of `rows` since the last commit.
    dirty: DirtyPages,
    blobs: BlobWriter,
}

/// The row that a change applies to.
struct Target<'k> {
    shard: ShardId,
    collection: CollectionId,
    user_key: &'k [u8],
    row_key: &'k [u8],
    /// Whether the row has an index entry while it exists.
    indexed: bool,
    /// Whether a new row is better stored under its key than as a blob.
    is_inline: bool,
}

/// A verified row, with its pointer if it is a blob.
#[derive(Clone, Copy)]
pub(crate) struct Located<'t> {
    pub(crate) row: Row<'t>,
    blob: Option<Pointer>,
}

/// What is needed to remove an overwritten or deleted row from the counts and the index.
pub(crate) struct Old {
    pub(crate) version: u64,
    pub(crate) attributes: Attributes,
    pub(crate) counted_bytes: u64,
    check: u128,
    stored_bytes: usize,
    blob: Option<Pointer>,
    /// The key of the row's index entry.
    entry_key: Option<Vec<u8>>,
}

/// How many rows this one counts as in a step of sweeping or indexing, which reads all of it.
fn step_weight(row: &Row<'_>, is_metered: bool) -> usize {
    const ROW_BYTES: usize = 64 << 10;
    if is_metered { 1 + row.value.len() / ROW_BYTES } else { 1 }
}

impl Target<'_> {
    /// Returns the row's index entry for `value`, if the row is indexed.
    fn entry(&self, value: &[u8]) -> Option<index::IndexEntry<'_>> {
        self.indexed.then(|| index::entry(self.shard, self.collection, self.user_key, value))
    }

    fn old(&self, Located { row, blob }: &Located<'_>) -> Old {
        Old {
            version: row.version,
            attributes: row.attributes,
            check: row.check,
            counted_bytes: row.counted_bytes(self.user_key),
            stored_bytes: row.stored_bytes(),
            blob: *blob,
            entry_key: self.entry(row.value).map(|entry| entry.key),
        }
    }
}

impl RowTable {
    /// Loads the row table as of `txn`.
    pub(crate) fn load(tables: &Arc<Tables>, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let rows = Self::new(tables, Summary::default());
        Ok(Self { summary: Summary::load(&rows, txn)?, ..rows })
    }

    /// Creates a row table. With an empty summary, it can verify or copy a damaged state.
    pub(crate) fn new(tables: &Arc<Tables>, summary: Summary) -> Self {
        Self {
            tables: tables.clone(),
            shards: Cache::new(tables),
            fences: Cache::new(tables),
            indexed: Cache::new(tables),
            counts: Cache::new(tables),
            summary,
            recorder: None,
            loose: loose::LoosePages::default(),
            is_metered: false,
            chains_changes: false,
            work: 0,
            history_bytes: 0,
            limits: Limits::default(),
            index_changes: 0,
            count_changes: 0,
            user_run: Run::default(),
            undo_run: Run::default(),
            unwritten_revisions: BTreeMap::new(),
            dirty: DirtyPages::default(),
            blobs: BlobWriter::default(),
        }
    }

    /// Returns a copy for readers, which later changes do not affect. Takes constant time.
    pub(crate) fn frozen(&self) -> Arc<Self> {
        Arc::new(Self::new(&self.tables, self.summary.clone()))
    }

    /// Reads the row under `row_key`, and verifies its checksum (K1).
    pub(crate) fn get<'t>(
        &self,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
    ) -> Result<Option<Row<'t>>, Fault> {
        Ok(self.locate(txn, row_key)?.map(|found| found.row))
    }

    /// Like [`Self::get`], for a row that may then be replaced.
    pub(crate) fn locate<'t>(
        &self,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
    ) -> Result<Option<Located<'t>>, Fault> {
        // No row has a key that is too long to store.
        if row_key.len() > key::LMDB_KEY_BYTES_MAX {
            return Ok(None);
        }

        let path = self.tables.path();
        let Some(stored) = self.tables.rows.get(txn, row_key).or_fault("read row", path)? else {
            self.verify_missing(txn, row_key).or_fault("read row", path)?;
            return Ok(None);
        };

        let blob = Pointer::parse(stored);
        let stored = blob::resolve(self.tables.meta, txn, stored).or_fault("read blob", path)?;
        let (_, collection, user_key) = self.split(row_key)?;
        let row = Row::open(collection, user_key, stored);
        Ok(Some(Located { row: row.map_err(|what| row::broken(row_key, what, path))?, blob }))
    }

    /// Reads the encoded row under `row_key`, without verifying it.
    pub(crate) fn stored<'t>(
        &self,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
    ) -> heed::Result<Option<&'t [u8]>> {
        let found = self.tables.rows.get(txn, row_key)?;
        found.map(|stored| blob::resolve(self.tables.meta, txn, stored)).transpose()
    }

    /// Has the disk load these rows in parallel, which are about to be read.
    pub(crate) fn prefetch(&self, txn: &RoTxn<'_>, row_keys: Vec<&[u8]>) {
        self.tables.leaves.load(txn.base(), "rows", row_keys.clone());
        let look_up = |row_key| Some(Ok((row_key, self.tables.rows.get(txn, row_key).ok()??)));
        scan::prefetch(&self.tables, txn, row_keys.into_iter().filter_map(look_up).collect());
    }

    /// Iterates in order over the keys in `bounds` and their encoded rows, without verifying them.
    pub(crate) fn range<'t>(
        &'t self,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Rows<'t>> {
        let end_check = self.verify_row_range(txn, bounds)?;
        Ok(Rows::new(&self.tables, txn, bounds)?.with_end_check(end_check))
    }

    /// Iterates in order over the index entries in `bounds`, without verifying them.
    pub(crate) fn index_range<'t>(
        &'t self,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<impl Iterator<Item = heed::Result<Pair<'t>>> + use<'t>> {
        let end_check = self.verify_index_range(txn, bounds)?;
        let damage_at_end = end_check.into_iter().filter_map(|check| check().err());
        Ok(self.tables.values.range(txn, bounds)?.chain(damage_at_end.map(Err)))
    }

    /// Returns up to `keys_max` row keys with this prefix. Starts after `last` if that has the
    /// prefix, and otherwise at the first such key.
    pub(crate) fn keys_after(
        &self,
        txn: &RoTxn<'_>,
        prefix: &[u8],
        last: &[u8],
        keys_max: usize,
    ) -> Result<Vec<Vec<u8>>, Fault> {
        let from =
            if last.starts_with(prefix) { Bound::Excluded(last) } else { Bound::Included(prefix) };
        let past = key::past_prefix(prefix);
        let past = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        self.range(txn, &(from, past))
            .and_then(|rows| rows.keys().take(keys_max).map(|key| Ok(key?.to_vec())).collect())
            .or_fault("read row keys", self.tables.path())
    }

    /// Whether a partition has rows, according to its counts.
    pub(crate) fn has_rows(
        &mut self,
        txn: &RoTxn<'_>,
        partition: Partition,
    ) -> Result<bool, Fault> {
        Ok(self.counts.get(txn, partition)?.is_some_and(|counts| counts.rows > 0))
    }

    /// Returns what [`Self::set`] needs to replace the row under `row_key`.
    pub(crate) fn find(&self, txn: &RoTxn<'_>, row_key: &[u8]) -> Result<Option<Old>, Fault> {
        self.locate(txn, row_key)?.map(|found| self.old(txn, row_key, &found)).transpose()
    }

    /// Like [`Self::find`], for a row that was looked up already.
    pub(crate) fn old(
        &self,
        txn: &RoTxn<'_>,
        row_key: &[u8],
        found: &Located<'_>,
    ) -> Result<Old, Fault> {
        let (shard, collection, user_key) = self.split(row_key)?;
        let indexed = self.indexed.peek(txn, collection)?;
        let indexed = indexed.is_some_and(|indexed| indexed.covers(row_key));
        Ok(Target { shard, collection, user_key, row_key, indexed, is_inline: true }.old(found))
    }

    /// Writes or removes a row. `old` must describe it as it is now.
    pub(crate) fn set(
        &mut self,
        txn: &mut RwTxn<'_>,
        row_key: &[u8],
        old: Option<&Old>,
        new: Option<Row<'_>>,
    ) -> Result<(), Fault> {
        if let Some(recorder) = &mut self.recorder {
            let version = new.map(|row| row.version).or(old.map(|old| old.version));
            recorder.record(&self.tables, txn, version.unwrap_or(0), row_key)?;
        }
        let target = self.target(txn, row_key)?;
        // Rows that arrive in key order share their pages, as do the other kinds.
        let is_inline = match target.collection.kind() {
            Some(RowKind::User) => self.user_run.push(row_key),
            Some(RowKind::Undo) => self.undo_run.push(row_key),
            _ => true,
        };
        self.replace(txn, &Target { is_inline, ..target }, old, new)
    }

    /// Advances a shard's sequence by one, or to `at_least` if that is higher, and returns it.
    pub(crate) fn advance_sequence(
        &mut self,
        txn: &RoTxn<'_>,
        shard: ShardId,
        at_least: u64,
    ) -> Result<u64, Fault> {
        let record = self.shards.get(txn, shard)?.as_mut().expect("only an owned shard is written");
        record.sequence = at_least.max(record.sequence + 1);
        self.summary.highest_sequence = self.summary.highest_sequence.max(record.sequence);
        Ok(record.sequence)
    }

    /// Raises a shard's sequence, because another group has used the versions up to `sequence`
    /// (K2).
    pub(crate) fn raise_sequence(
        &mut self,
        txn: &RoTxn<'_>,
        shard: ShardId,
        sequence: u64,
    ) -> Result<(), Fault> {
        let record = self.shards.get(txn, shard)?.get_or_insert_default();
        record.sequence = record.sequence.max(sequence);
        self.summary.highest_sequence = self.summary.highest_sequence.max(record.sequence);
        Ok(())
    }

    /// Adds an existing row to the value index, and returns its [`step_weight`].
    pub(crate) fn index(&mut self, txn: &mut RwTxn<'_>, row_key: &[u8]) -> Result<usize, Fault> {
        let (shard, collection, user_key) = self.split(row_key)?;
        let row = self.get(txn, row_key)?.expect("the row was found in this transaction");
        let entry = index::entry(shard, collection, user_key, row.value);
        self.index_changes += 1;
        let weight = step_weight(&row, self.is_metered);
        index::insert(&self.tables, txn, &entry).map(|()| weight)
    }

    /// Estimates the pages that the changes since the last write-back dirty in LMDB, in bytes.
    pub(crate) fn dirty_bytes(&self, txn: &RoTxn<'_>) -> Result<usize, Fault> {
        let dirty = [
            self.blobs.dirty.bytes(self.tables.meta, txn),
            self.dirty.bytes(self.tables.rows, txn),
            limits::dirty_bytes(self.tables.values, txn, self.index_changes),
            limits::dirty_bytes(self.tables.counts, txn, self.count_changes + self.counts.used()),
        ];
        let bytes: heed::Result<usize> = dirty.into_iter().sum();
        bytes.or_fault("measure transaction", self.tables.path())
    }

    /// Writes the cached records to their tables, so that those can be read directly. This is the
    /// only way into the tables, and so the occupancy sees every change.
    pub(crate) fn write_records(&mut self, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        self.count_changes += self.counts.used();
        let occupancy = &mut self.summary.occupancy;
        self.shards.write_back(txn, |shard, _, new| occupancy.record_shard(shard, new))?;
        self.fences.write_back(txn, |_, _, _| {})?;
        self.indexed.write_back(txn, |_, _, _| {})?;
        self.counts.write_back(txn, |partition, old, new| {
            if old.is_some() != new.is_some() {
                occupancy.record_rows(partition, new.is_some());
            }
        })
    }

    /// Makes `txn` and a [frozen](Self::frozen) copy show all changes to a view.
    pub(crate) fn prepare_views(&mut self, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        assert!(self.unwritten_revisions.is_empty(), "each entry writes its revisions");
        self.write_records(txn)?;

        self.shards.limit(self.limits.cached_records);
        self.fences.limit(self.limits.cached_records);
        self.indexed.limit(self.limits.cached_records);
        self.counts.limit(self.limits.cached_records);

        if self.summary.needs_refresh() {
            let mut summary = std::mem::take(&mut self.summary);
            summary.refresh(self, txn)?;
            self.summary = summary;
        }
        Ok(())
    }

    /// Writes all changes that are only in memory. Must be called before a layer is frozen, and
    /// before a direct transaction commits.
    pub(crate) fn write_back(&mut self, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        self.prepare_views(txn)?;

        self.work = 0;
        self.index_changes = 0;
        self.count_changes = 0;
        self.loose = loose::LoosePages::default();
        self.blobs = BlobWriter::default();
        self.dirty = DirtyPages::default();
        txn.merge(self.limits.memtable_bytes, &|| ()).or_fault("merge rows", self.tables.path())
    }

    /// Inserts, overwrites or removes a row, with its index entry and its counts.
    fn replace(
        &mut self,
        txn: &mut RwTxn<'_>,
        target: &Target<'_>,
        old: Option<&Old>,
        new: Option<Row<'_>>,
    ) -> Result<(), Fault> {
        let Target { shard, collection, user_key, row_key, .. } = *target;
        self.loose.limit(&self.tables, txn).or_fault("release loose pages", self.tables.path())?;
        self.store(txn, target, old, new.as_ref())?;

        let tables = &self.tables;
        let old_entry = old.and_then(|old| old.entry_key.as_ref());
        let new_entry = new.and_then(|row| target.entry(row.value));
        // Long values with the same prefix have the same entry.
        if old_entry != new_entry.as_ref().map(|entry| &entry.key) {
            self.index_changes += usize::from(old.is_some()) + usize::from(new.is_some());
            if let Some(entry_key) = old_entry {
                index::remove(tables, txn, entry_key)?;
            }
            if let Some(entry) = &new_entry {
                index::insert(tables, txn, entry)?;
            }
        }

        let partition = Partition { shard, collection };
        let record = self.counts.get(txn, partition)?;
        let mut counts = record.unwrap_or_default();
        if let Some(old) = old {
            counts.subtract(old.counted_bytes, old.check).ok_or_else(|| {
                let what = format!("K3: a row of collection {collection} in shard {shard}");
                Fault::corrupt("count row", tables.path(), format!("{what} was never counted"))
            })?;
        }
        if let Some(row) = &new {
            counts.add(user_key, row);
        }
        *record = (counts.rows > 0).then_some(counts);
        if collection.kind() != Some(RowKind::User) {
            let recorded = self.summary.record(partition, user_key, new.map(|row| row.value));
            recorded.ok_or_else(|| row::broken(row_key, "malformed system row", tables.path()))?;
        }
        Ok(())
    }

    fn target<'k>(&mut self, txn: &RoTxn<'_>, row_key: &'k [u8]) -> Result<Target<'k>, Fault> {
        let (shard, collection, user_key) = self.split(row_key)?;
        let indexed = self.indexed.get(txn, collection)?;
        let indexed = indexed.as_ref().is_some_and(|indexed| indexed.covers(row_key));
        Ok(Target { shard, collection, user_key, row_key, indexed, is_inline: true })
    }

    fn split<'k>(&self, row_key: &'k [u8]) -> Result<(ShardId, CollectionId, &'k [u8]), Fault> {
        key::split(row_key)
            .ok_or_else(|| row::broken(row_key, "key is too short", self.tables.path()))
    }
}
