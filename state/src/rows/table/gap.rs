//! Checks that a row is really missing, and not hidden by a damaged key.
//!
//! Only keys in LMDB need this. Buffered rows are found by keys in memory.
//!
//! # Invariants
//!
//! * K10: a lookup that finds no row, and each end of a scan, verify the keys beside them.

use std::ops::Bound;

use api::ShardId;

use super::{RowTable, Rows};
use crate::format::blob::{self, Pointer};
use crate::format::index;
use crate::format::key::{self, KeyBounds, Partition};
use crate::format::row::Row;
use crate::overlay::{Gap, Key, RoTxn, require};
use crate::rows::scan::EndCheck;

impl RowTable {
    /// Fails if damage may be the reason why no row has this key.
    pub(super) fn verify_missing(&self, txn: &RoTxn<'_>, row_key: &[u8]) -> heed::Result<()> {
        let Some((shard, collection, _)) = key::split(row_key) else { return Ok(()) };
        // Another shard may have a row with the same key, so the counts decide.
        let is_wanted = |stored: &[u8]| {
            self.is_key_intact(txn, row_key, stored)
                && !self.matches_counts(txn, Partition { shard, collection }).unwrap_or(false)
        };
        let gap = self.verify_row_gap(txn, row_key, is_wanted)?;

        for neighbour in [gap.before, gap.after].into_iter().flatten() {
            self.verify_shard(txn, neighbour, shard, |original| original == row_key)?;
        }
        Ok(())
    }

    /// Verifies the start of a range of rows, and returns the check for its end. Whole shards need
    /// neither: they are read only to be deleted, or to be compared with their counts.
    pub(super) fn verify_row_range<'t>(
        &'t self,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Option<EndCheck<'t>>> {
        let Some((shard, collection, _)) = bound_key(bounds.0).and_then(key::split) else {
            return Ok(None);
        };
        let prefix = key::prefix(shard, collection);

        verify_range(bounds, move |edge| {
            let gap = self.verify_row_gap(txn, edge, |_| false)?;
            if let Some(before) = gap.before {
                self.verify_shard(txn, before, shard, |original| {
                    original.starts_with(&prefix) && gap.after.is_none_or(|next| original < next)
                })?;
            }
            if let Some(after) = gap.after {
                self.verify_shard(txn, after, shard, |original| {
                    original.starts_with(&prefix) && gap.before < Some(original)
                })?;
            }
            Ok(gap)
        })
    }

    /// Verifies the start of a range of the value index, and returns the check for its end.
    pub(super) fn verify_index_range<'t>(
        &'t self,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Option<EndCheck<'t>>> {
        let values = self.tables.values;
        verify_range(bounds, move |edge| {
            values.verify_gap(txn, edge, |neighbour, value| {
                self.is_entry_intact(txn, neighbour, value) || values.has_changed(txn, neighbour)
            })
        })
    }

    /// Whether the row or pointer `stored` was written under this key, in any shard.
    pub(crate) fn is_key_intact(&self, txn: &RoTxn<'_>, row_key: &[u8], stored: &[u8]) -> bool {
        let Some((_, collection, user_key)) = key::split(row_key) else { return false };
        if Pointer::parse(stored).is_some_and(|pointer| pointer.is_for(collection, user_key)) {
            return true;
        }

        let Ok(stored) = blob::resolve(self.tables.meta, txn, stored) else { return false };
        Row::parse(stored).is_ok_and(|row| row.has_key(collection, user_key))
    }

    /// Whether an index entry matches its row. An entry has no checksum of its own.
    pub(crate) fn is_entry_intact(&self, txn: &RoTxn<'_>, entry_key: &[u8], value: &[u8]) -> bool {
        let expected = key::split(entry_key).and_then(|(shard, collection, _)| {
            let user_key = index::parse(entry_key, value)?.user_key;
            let stored = self.stored(txn, &key::row(shard, collection, user_key)).ok()??;
            Some(index::entry(shard, collection, user_key, Row::parse(stored).ok()?.value))
        });
        expected.is_some_and(|expected| expected.key == entry_key)
    }

    /// `is_wanted` recognizes the pointer of a row that was not found.
    fn verify_row_gap<'t>(
        &self,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> heed::Result<Gap<'t>> {
        self.tables.rows.verify_gap(txn, row_key, |neighbour, stored| {
            if self.is_key_intact(txn, neighbour, stored) {
                return true;
            }

            // The blob of an outdated pointer may be deleted, or reused by another existing row.
            let is_outdated = self.tables.rows.has_changed(txn, neighbour);
            is_outdated && Pointer::parse(stored).is_some() && !is_wanted(stored)
        })
    }

    /// Fails if `neighbour` belongs in `shard`, which its checksum cannot tell. The counts can, so
    /// they are checked if the key that it would have there `fits`.
    ///
    /// It fits only if all keys of one shard precede those of the other. Shards are chosen by hash,
    /// so one of the two then has few rows, apart from those that are still in memory.
    fn verify_shard(
        &self,
        txn: &RoTxn<'_>,
        neighbour: &[u8],
        shard: ShardId,
        fits: impl FnOnce(&[u8]) -> bool,
    ) -> heed::Result<()> {
        let Some((other_shard, collection, user_key)) = key::split(neighbour) else {
            return Ok(());
        };
        if other_shard == shard || !fits(&key::row(shard, collection, user_key)) {
            return Ok(());
        }

        let own_rows = self.counted_rows(txn, Partition { shard, collection })?;
        let other_rows = self.counted_rows(txn, Partition { shard: other_shard, collection })?;
        let smaller = if own_rows < other_rows { shard } else { other_shard };
        require(self.matches_counts(txn, Partition { shard: smaller, collection })?, neighbour)
    }

    fn counted_rows(&self, txn: &RoTxn<'_>, partition: Partition) -> heed::Result<u64> {
        match self.counts.peek(txn, partition) {
            Ok(counts) => Ok(counts.unwrap_or_default().rows),
            Err(fault) => Err(heed::Error::Decoding(fault.into())),
        }
    }

    fn matches_counts(&self, txn: &RoTxn<'_>, partition: Partition) -> heed::Result<bool> {
        let Partition { shard, collection } = partition;
        let prefix = key::prefix(shard, collection);
        let past = key::past_prefix(&prefix);
        let end = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);

        let rows = Rows::new(&self.tables, txn, &(Bound::Included(&prefix), end))?;
        let found = rows.keys().try_fold(0, |count, row_key| row_key.map(|_| count + 1))?;
        Ok(found == self.counted_rows(txn, partition)?)
    }
}

/// Verifies the gap at the start, and returns a check for the end unless that is in the same gap.
fn verify_range<'t>(
    (start, end): &KeyBounds<'_>,
    verify_gap: impl Fn(&[u8]) -> heed::Result<Gap<'t>> + 't,
) -> heed::Result<Option<EndCheck<'t>>> {
    let Some(start) = bound_key(*start) else { return Ok(None) };
    match (verify_gap(start)?.after, bound_key(*end)) {
        (Some(first), Some(end)) if first < end => {
            let end = Key::from(end);
            Ok(Some(Box::new(move || verify_gap(&end).map(drop))))
        }
        _ => Ok(None),
    }
}

fn bound_key(bound: Bound<&[u8]>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}
