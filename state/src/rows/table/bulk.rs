//! Imports and removes runs of adjacent rows. None of this allocates versions.
//!
//! One search serves a whole run. A search per row would dominate the cost of a move.

use std::ops::Bound;

use api::moves;
use disk::Fault;
use disk::fault::OrFault;

use super::{FoundRow, RowKey, RowTable, Rows, step_weight};
use crate::format::index;
use crate::format::key::{self, Partition};
use crate::format::row::{self, Row};
use crate::overlay::RwTxn;

impl RowTable {
    /// Writes or deletes rows so that they match another group's.
    pub(crate) fn import(
        &mut self,
        txn: &mut RwTxn<'_>,
        rows: &[&moves::MovedRow],
    ) -> Result<(), Fault> {
        for run in rows.chunk_by(|one, next| one.key < next.key) {
            let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
            let bounds = (Bound::Included(&first.key[..]), Bound::Included(&last.key[..]));
            let are_new = self
                .range(txn, &bounds)
                .or_fault("import rows", self.tables.path())?
                .next()
                .is_none();
            for moves::MovedRow { key, version, value, attributes } in run {
                let target = self.target(txn, key)?;
                let old = if are_new { None } else { self.locate(txn, key)? };
                let old = old.map(|row| target.old(&row));
                let new = (*version > 0).then(|| {
                    Row::with(target.collection, target.user_key, *version, *attributes, value)
                });
                if old.is_some() || new.is_some() {
                    self.raise_sequence(txn, target.shard, *version)?;
                    self.replace(txn, &target, old.as_ref(), new)?;
                    self.summary.reset_key_index(Partition {
                        shard: target.shard,
                        collection: target.collection.base(),
                    });
                }
            }
        }
        Ok(())
    }

    /// Removes up to `rows_max` rows with this prefix, in key order. Returns the number removed.
    /// Both numbers count each row by its [`step_weight`].
    pub(crate) fn sweep(
        &mut self,
        txn: &mut RwTxn<'_>,
        prefix: &[u8],
        rows_max: usize,
    ) -> Result<usize, Fault> {
        let past = key::past_prefix(prefix);
        let bounds =
            (Bound::Included(prefix), past.as_deref().map_or(Bound::Unbounded, Bound::Excluded));
        self.verify_row_range(txn, &bounds)
            .and_then(|end_check| end_check.map_or(Ok(()), |check| check()))
            .or_fault("sweep rows", self.tables.path())?;

        let Self { tables, indexed, counts, blobs, summary, .. } = self;
        let path = tables.path();
        let mut keys = Vec::new();
        let mut entries = Vec::new();
        let mut left = rows_max;
        let mut pointers = Vec::new();
        let rows = Rows::new(tables, txn, &bounds).or_fault("sweep rows", path)?;
        for found in rows.with_blobs().take(rows_max) {
            let FoundRow { row_key, stored, blob } = found.or_fault("sweep rows", path)?;
            pointers.extend(blob);
            let broken = |what| row::broken(row_key, what, path);
            let (shard, collection, user_key) =
                key::split(row_key).ok_or_else(|| broken("key is too short"))?;
            let row = Row::open(collection, user_key, stored).map_err(broken)?;
            if indexed.get(txn, collection)?.as_ref().is_some_and(|index| index.covers(row_key)) {
                entries.push(index::entry(shard, collection, user_key, row.value).key);
            }
            let record = counts.get(txn, Partition { shard, collection })?;
            let counted = record
                .as_mut()
                .and_then(|counts| counts.subtract(row.counted_bytes(user_key), row.check));
            counted.ok_or_else(|| broken("K3: row was never counted"))?;
            record.take_if(|counts| counts.rows == 0);
            summary.record(Partition { shard, collection }, user_key, None);
            keys.push(row_key.into());
            left = left.saturating_sub(step_weight(&row, self.is_metered));
            if left == 0 {
                break;
            }
        }
        entries.iter().try_for_each(|entry| index::remove(tables, txn, entry))?;
        pointers.into_iter().try_for_each(|pointer| blobs.remove(tables, txn, pointer))?;
        self.remove_run(txn, &keys)?;
        self.index_changes += entries.len();
        Ok(rows_max - left)
    }

    /// Removes these entries of one expiry index or change log, if they exist and are adjacent in
    /// this order. Otherwise changes nothing, and returns false. The recorder does not see this.
    pub(crate) fn remove_adjacent(
        &mut self,
        txn: &mut RwTxn<'_>,
        keys: &[RowKey],
    ) -> Result<bool, Fault> {
        let Some(first) = keys.first() else { return Ok(true) };
        let (shard, collection, _) = self.split(first)?;
        let Self { tables, counts, summary, .. } = self;
        let bounds = (Bound::Included(&first[..]), Bound::Unbounded);
        let path = tables.path();

        let record = counts.get(txn, Partition { shard, collection })?;
        let mut left = record.unwrap_or_default();
        let mut stored = Rows::new(tables, txn, &bounds).or_fault("remove rows", path)?;
        for row_key in keys {
            let found = stored.next().transpose().or_fault("remove rows", path)?;
            let Some((_, row)) = found.filter(|(found, _)| *found == &row_key[..]) else {
                return Ok(false);
            };
            let broken = |what| row::broken(row_key, what, path);
            let user_key = key::without_prefix(row_key);
            let row = Row::open(collection, user_key, row).map_err(broken)?;
            let counted = left.subtract(row.counted_bytes(user_key), row.check);
            counted.ok_or_else(|| broken("K3: row was never counted"))?;
            summary.record(Partition { shard, collection }, user_key, None);
        }
        drop(stored);

        *record = (left.rows > 0).then_some(left);
        self.remove_run(txn, keys).map(|()| true)
    }

    /// Removes a run of adjacent, existing rows.
    fn remove_run(&mut self, txn: &mut RwTxn<'_>, keys: &[RowKey]) -> Result<(), Fault> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(()) };
        let bounds = (Bound::Included(&first[..]), Bound::Included(&last[..]));
        self.dirty.pages += keys.len();
        let deleted = self.tables.rows.delete_range(txn, &bounds);
        deleted.map(drop).or_fault("delete rows", self.tables.path())
    }
}
