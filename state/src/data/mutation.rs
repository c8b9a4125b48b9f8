//! Changes user rows, and derives the system rows that go with each change.
//!
//! A [`Mutation`] is one atomic step in one partition. All user rows that it changes get the same
//! version, which is chosen as follows:
//!
//! * In an ordered collection, it is the next revision.
//! * In a hashed collection with history, it is above the sequence of every shard that the group
//!   knows. One number can then be a watcher's position in all of them.
//! * Otherwise it is the shard's next sequence number.
//!
//! # Invariants
//!
//! * HISTORY-1: while a partition has a metadata row, every change of a user row writes a change
//!   log row, and keeps the replaced row in that or in an undo row. A bulk load precedes the
//!   history, and writes none.
//! * AUTHOR-1: a change's author is the principal of the command that made it. An expiry has none.
//! * TTL-1: a row has an entry in the expiry index if and only if it has a TTL.
//! * LEASE-1: a row that names a lease is listed under that lease, which exists.

use api::row::{self, Attributes, LeaseId, Lineage};
use api::watch::{Cause, EventKind};
use api::{Author, RowKind};
use bytes::Bytes;
use disk::Fault;

use super::slot::Slot;
use super::{SLICE_ROWS, history};
use crate::format::change::{self, Link};
use crate::format::key::{self, Partition};
use crate::format::row::Row;
use crate::format::system_rows::Metadata;
use crate::overlay::RwTxn;
use crate::rows::key_index::KeyEvent;
use crate::rows::partition::{PartitionReader, numbered};
use crate::rows::table::{RowKey, RowTable};

/// One atomic step in one partition. It must end with [`Mutation::finish`].
pub(crate) struct Mutation<'a, 't> {
    rows: &'a mut RowTable,
    txn: &'a mut RwTxn<'t>,
    pub(super) partition: Partition,
    /// The shard time of the log entry.
    pub(super) now_ms: u64,
    author: Option<&'a Author>,
    /// The partition's metadata, which [`Self::finish`] stores if it has changed.
    pub(super) metadata: Option<Metadata>,
    /// The version of the user rows that this step changes, once there is one.
    version: Option<u64>,
    /// The shard's sequence, once this step has advanced it. System rows have it as their version.
    sequence: Option<u64>,
    /// The expiry entries of the rows that this step has deleted as expired. They are usually
    /// adjacent, so [`Self::finish`] removes them together.
    expired: Vec<RowKey>,
}

/// The new content of a user row.
#[derive(Clone, Debug)]
pub(super) struct NewRow {
    pub(super) value: Bytes,
    pub(super) expiry_ms: Option<u64>,
    pub(super) lease: Option<LeaseId>,
}

/// What happens to a user row.
#[derive(Clone, Debug)]
pub(super) enum Edit {
    Put(NewRow),
    Delete(Cause),
}

impl Edit {
    fn kind(&self) -> EventKind {
        match self {
            Self::Put(_) => EventKind::Put,
            Self::Delete(cause) => EventKind::Delete(*cause),
        }
    }
}

impl<'a, 't> Mutation<'a, 't> {
    pub(super) fn begin(
        rows: &'a mut RowTable,
        txn: &'a mut RwTxn<'t>,
        partition: Partition,
        now_ms: u64,
        author: Option<&'a Author>,
    ) -> Self {
        let metadata = rows.summary.metadata(partition);
        let expired = Vec::new();
        Self {
            rows,
            txn,
            partition,
            now_ms,
            author,
            metadata,
            version: None,
            sequence: None,
            expired,
        }
    }

    pub(super) fn reader(&self) -> PartitionReader<'_> {
        PartitionReader {
            rows: self.rows,
            txn: self.txn,
            partition: self.partition,
            interrupt: None,
        }
    }

    /// Looks up a user row, and passes it to `inspect`.
    pub(super) fn find<T>(
        &mut self,
        key: &[u8],
        inspect: impl FnOnce(Option<&Row<'_>>) -> T,
    ) -> Result<(Slot, T), Fault> {
        let reader = self.reader();
        let lookup = reader.look_up(key)?;
        let inspected = inspect(lookup.row().as_ref());
        Ok((reader.slot(lookup)?, inspected))
    }

    /// Deletes many rows without holding all their keys. `next_slice` returns the first
    /// [`SLICE_ROWS`] keys that remain.
    pub(super) fn delete_all(
        &mut self,
        cause: Cause,
        operation: u16,
        next_slice: impl Fn(PartitionReader<'_>) -> Result<Vec<Vec<u8>>, Fault>,
    ) -> Result<(), Fault> {
        loop {
            let keys = next_slice(self.reader())?;
            for key in &keys {
                let (slot, ()) = self.find(key, |_| ())?;
                if slot.old.is_none() {
                    return Err(self.reader().corrupt("a listed row is missing"));
                }
                self.edit(&slot, &Edit::Delete(cause), operation)?;
            }
            if keys.len() < SLICE_ROWS {
                return Ok(());
            }
        }
    }

    /// Changes a row, at most once per step. `operation` orders the changes within a transaction.
    /// Returns the version of the change.
    pub(super) fn edit(&mut self, slot: &Slot, edit: &Edit, operation: u16) -> Result<u64, Fault> {
        let collection = self.partition.collection;
        let version = self.version()?;
        let key = slot.key();
        let before = slot.attributes();
        if slot.version() >= version {
            let what = format!("K2: version {} is not below {version}", slot.version());
            return Err(self.reader().corrupt(&what));
        }

        let new = match edit {
            Edit::Put(NewRow { value, expiry_ms, lease }) => {
                let lineage = self.is_ordered().then(|| Lineage {
                    created: before.lineage.map_or(version, |lineage| lineage.created),
                    writes: before.lineage.map_or(0, |lineage| lineage.writes) + 1,
                    lease: *lease,
                });
                let attributes = Attributes { expiry_ms: *expiry_ms, lineage };
                Some(Row::with(collection, key, version, attributes, value))
            }
            Edit::Delete(_) => None,
        };

        // History comes first, because an undo row copies the row that `set` replaces.
        if self.metadata.is_some() {
            self.record(slot, edit.kind(), new, (version, operation))?;
        }
        self.rows.set(self.txn, &slot.row_key, slot.old.as_ref(), new)?;

        if self.is_ordered() && slot.old.is_some() != new.is_some() {
            let event = if new.is_some() { KeyEvent::Created } else { KeyEvent::Deleted };
            let bytes_max = self.rows.limits.journal_bytes;
            self.rows.summary.keys.record(
                self.partition,
                (version, operation),
                key,
                event,
                bytes_max,
            );
        }

        let after = new.map(|row| row.attributes).unwrap_or_default();
        if before.expiry_ms != after.expiry_ms {
            if let Some(expiry_ms) = before.expiry_ms {
                self.remove_expiry(&numbered(expiry_ms, key), edit)?;
            }
            if let Some(expiry_ms) = after.expiry_ms {
                self.insert_system(RowKind::Expiry, &numbered(expiry_ms, key), &[])?;
            }
        }

        if before.lease().is_some() || after.lease().is_some() {
            let bound = new.and_then(|row| Some((after.lease()?, row.counted_bytes(key))));
            self.rebind(key, before.lease().map(|lease| (lease, slot.bytes())), bound)?;
        }
        Ok(version)
    }

    /// Stores a row of a bulk load with its own revisions, or deletes the key's row. Returns the
    /// lease of the replaced row.
    pub(super) fn set_loaded(
        &mut self,
        key: &[u8],
        row: Option<&row::Row>,
    ) -> Result<Option<LeaseId>, Fault> {
        let collection = self.partition.collection;
        let (slot, ()) = self.find(key, |_| ())?;
        if slot.old.is_none() && row.is_none() {
            return Ok(None);
        }

        let new = row.map(|row| {
            let attributes = Attributes { expiry_ms: None, lineage: row.lineage };
            Row::with(collection, key, row.version, attributes, &row.value)
        });
        self.sequence()?;
        self.rows.set(self.txn, &slot.row_key, slot.old.as_ref(), new)?;

        let before = slot.attributes().lease();
        let after = new.and_then(|new| Some((new.attributes.lease()?, new.counted_bytes(key))));
        self.rebind(key, before.map(|lease| (lease, slot.bytes())), after)?;
        Ok(before)
    }

    /// Writes or deletes a system row.
    pub(super) fn set_system(
        &mut self,
        kind: RowKind,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Fault> {
        let Partition { shard, collection } = self.partition;
        let id = collection.with_kind(kind);
        let version = self.sequence()?;
        let row_key = key::row(shard, id, key);
        let old = self.rows.find(self.txn, &row_key)?;
        let new = value.map(|value| Row::new(id, key, version, value));
        if old.is_none() && new.is_none() {
            return Err(self.reader().corrupt(&format!("a row of kind {kind:?} is missing")));
        }
        self.rows.set(self.txn, &row_key, old.as_ref(), new)
    }

    /// Writes a system row under a key that cannot have one yet, which saves the lookup.
    fn insert_system(&mut self, kind: RowKind, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let Partition { shard, collection } = self.partition;
        let id = collection.with_kind(kind);
        let version = self.sequence()?;
        let row_key = key::row(shard, id, key);
        debug_assert!(!matches!(self.rows.stored(self.txn, &row_key), Ok(Some(_))), "{kind:?}");
        self.rows.set(self.txn, &row_key, None, Some(Row::new(id, key, version, value)))
    }

    /// Removes the entry of a row that `edit` has changed from the expiry index.
    fn remove_expiry(&mut self, key: &[u8], edit: &Edit) -> Result<(), Fault> {
        // The recorder numbers the rows in the order in which they change.
        if !matches!(edit, Edit::Delete(Cause::Ttl)) || self.rows.recorder.is_some() {
            return self.set_system(RowKind::Expiry, key, None);
        }
        self.expired.push(self.system_key(RowKind::Expiry, key));
        Ok(())
    }

    /// Deletes a run of adjacent system rows with one search. Returns false, and changes no row, if
    /// they must be deleted one by one.
    pub(super) fn remove_adjacent(&mut self, row_keys: &[RowKey]) -> Result<bool, Fault> {
        if row_keys.is_empty() {
            return Ok(true);
        }
        self.sequence()?;

        // While the shard is copied, each row must pass the recorder.
        Ok(self.rows.recorder.is_none() && self.rows.remove_adjacent(self.txn, row_keys)?)
    }

    /// The key in `rows` of a system row.
    pub(super) fn system_key(&self, kind: RowKind, key: &[u8]) -> RowKey {
        let Partition { shard, collection } = self.partition;
        key::row(shard, collection.with_kind(kind), key)[..].into()
    }

    /// Ends the step. The next change belongs to a new one, with a new version. Returns whether a
    /// user row changed.
    pub(super) fn finish(&mut self) -> Result<bool, Fault> {
        let expired = std::mem::take(&mut self.expired);
        if !self.remove_adjacent(&expired)? {
            for row_key in expired {
                self.set_system(RowKind::Expiry, key::without_prefix(&row_key), None)?;
            }
        }
        if self.metadata != self.rows.summary.metadata(self.partition) {
            let version = self.sequence()?;
            self.rows.set_metadata(self.txn, self.partition, self.metadata, version)?;
        }
        self.sequence = None;
        Ok(self.version.take().is_some())
    }

    /// The current revision of an ordered collection.
    pub(super) fn revision(&self) -> u64 {
        self.metadata.map_or(0, |metadata| metadata.revision)
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.metadata.is_some_and(|metadata| metadata.ordered)
    }

    /// Advances the shard's sequence once per step, and returns it.
    pub(super) fn sequence(&mut self) -> Result<u64, Fault> {
        self.sequence.map_or_else(|| self.advance_sequence(0), Ok)
    }

    /// Advances the shard's sequence by one, or to `at_least` if that is higher.
    pub(super) fn advance_sequence(&mut self, at_least: u64) -> Result<u64, Fault> {
        let shard = self.partition.shard;
        let sequence = self.rows.advance_sequence(self.txn, shard, at_least)?;
        Ok(*self.sequence.insert(sequence))
    }

    /// Advances the shard's sequence beyond that of every shard that the group knows.
    pub(super) fn advance_past_group(&mut self) -> Result<u64, Fault> {
        self.advance_sequence(self.rows.summary.highest_sequence + 1)
    }

    fn version(&mut self) -> Result<u64, Fault> {
        let version = match (self.version, &mut self.metadata) {
            (Some(version), _) => version,
            (None, Some(metadata)) if metadata.ordered => {
                metadata.revision += 1;
                let revision = metadata.revision;
                self.advance_sequence(revision).map(|_| revision)?
            }
            (None, Some(_)) => self.advance_past_group()?,
            (None, None) => self.advance_sequence(0)?,
        };
        Ok(*self.version.insert(version))
    }

    /// Adds a change to the history (HISTORY-1).
    fn record(
        &mut self,
        slot: &Slot,
        kind: EventKind,
        new: Option<Row<'_>>,
        (version, operation): (u64, u16),
    ) -> Result<(), Fault> {
        let chained = history::chained_row(slot, kind).filter(|_| self.rows.chains_changes);
        let link = chained.map(|replaced| Link { operation, replaced });
        // A command that finds an expired row deletes it, but has not caused that.
        let author = self.author.filter(|_| kind != EventKind::Delete(Cause::Ttl));
        let value = change::encode(link, self.now_ms, author, kind, new);
        let change_key = match chained {
            Some(_) => change::chained_key(version, slot.key()),
            None => change::keyed_key(version, operation, slot.key()),
        };
        self.insert_system(RowKind::Change, &change_key, &value)?;
        let mut bytes = change_key.len() + value.len();

        if chained.is_none() {
            let previous = slot.old.as_ref().map(|_| self.rows.get(self.txn, &slot.row_key));
            let undo = history::undo_value(operation, previous.transpose()?.flatten());
            self.insert_system(RowKind::Undo, &history::undo_key(slot.key(), version), &undo)?;
            bytes += undo.len();
        }

        self.rows.work += super::work::work(1, bytes as u64);
        self.rows.history_bytes += bytes as u64;
        Ok(())
    }

    /// Counts rows that were read towards the work of this log entry.
    pub(super) fn add_work(&mut self, work: u64) {
        self.rows.work += work;
    }

    /// The number of rows of one kind.
    pub(super) fn count(&mut self, kind: RowKind) -> Result<u64, Fault> {
        let Partition { shard, collection } = self.partition;
        let partition = Partition { shard, collection: collection.with_kind(kind) };
        let counts = self.rows.counts.get(self.txn, partition)?;
        Ok(counts.map_or(0, |counts| counts.rows))
    }

    /// The shard's sequence before this step.
    pub(super) fn last_sequence(&mut self) -> Result<u64, Fault> {
        let shard = self.partition.shard;
        Ok(self.rows.shards.get(self.txn, shard)?.map_or(0, |record| record.sequence))
    }
}
