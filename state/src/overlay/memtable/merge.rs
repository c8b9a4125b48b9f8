//! Merges buffered rows into the table `rows`, and deletes their records.
//!
//! Rows are merged in passes, one [`Band`] of adjacent shards at a time. Each transaction merges as
//! many bytes as it buffered, so that no transaction takes long. When a pass ends, all of the
//! band's records from before the pass are merged, and can be deleted.
//!
//! While the map exceeds its limit, a transaction merges at least as many rows as it changed.

use std::mem;
use std::ops::Bound;

use super::Memtable;
use super::record::Band;
use super::writer::RECORDED_BYTES_MAX;
use crate::overlay::Key;

/// Merging starts at no more than this size of records. That is about 700,000 rows of 100 bytes.
/// In a table of 5,000,000 such rows, each write of a 4 KiB page then merges four rows.
const RECENT_BYTES_MAX: usize = 128 << 20;

/// In a smaller state, merging starts at one page of records per this many pages of rows. Several
/// rows are then buffered for each page of `rows`.
const ROWS_PER_RECENT: usize = 4;

/// How many rows are merged at once.
const SLICE_ROWS: usize = 256;

/// How far merging has come.
#[derive(Clone, Default)]
pub(super) struct MergeProgress {
    pass: Option<MergePass>,
    /// The band of the last finished pass.
    last: Option<Band>,
    /// This band's records below this number are already merged into `rows`.
    merged: Option<(Band, u64)>,
}

/// The merge of one band, which spans transactions.
#[derive(Clone)]
struct MergePass {
    band: Band,
    /// The number of the first record written after the pass began.
    begun_at: u64,
    /// The key of the last merged row.
    behind: Key,
}

impl MergeProgress {
    /// Whether the row may have been merged by a pass whose records are not deleted yet.
    pub(super) fn was_merged(&self, row_key: &[u8]) -> bool {
        let band = Band::for_row(row_key);
        self.pass.as_ref().is_some_and(|pass| pass.band == band && *row_key <= *pass.behind)
            || self.merged.is_some_and(|(merged, _)| merged == band)
    }
}

impl Memtable {
    /// Ends a transaction by merging rows, if that is due or the map exceeds `map_bytes_max`.
    /// Calls `on_change` after each.
    pub(crate) fn merge_due(
        &mut self,
        txn: &mut heed::RwTxn<'_>,
        map_bytes_max: usize,
        on_change: &dyn Fn(),
    ) -> heed::Result<()> {
        let rows = self.rows.stat(txn)?;
        let recent_pages_max =
            (rows.leaf_pages / ROWS_PER_RECENT).min(RECENT_BYTES_MAX / rows.page_size as usize);
        if self.recent.stat(txn)?.leaf_pages > recent_pages_max {
            self.begin_pass();
        }

        let bytes = mem::take(&mut self.recorded_bytes);
        let changed = mem::take(&mut self.changed);
        // Merging could delete this transaction's own records, and leave too many loose pages.
        if bytes >= RECORDED_BYTES_MAX * 3 / 2 {
            return Ok(());
        }

        let rows_max = changed + SLICE_ROWS;
        let mut merged = self.merge(txn, bytes, rows_max, on_change)?;
        self.delete_merged(txn, 2 * changed + SLICE_ROWS)?;

        while self.buffered.bytes() > map_bytes_max && merged < rows_max {
            self.begin_pass();
            let rows = self.merge(txn, usize::MAX, 1, on_change)?;
            if rows == 0 && self.progress.pass.is_some() {
                self.delete_merged(txn, usize::MAX)?;
            }
            merged += rows;
        }
        Ok(())
    }

    /// Begins a pass over the next band in round-robin order, unless one is under way.
    fn begin_pass(&mut self) {
        let behind = self.progress.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.bands.range((behind, Bound::Unbounded)).next();
        if let Some((&band, _)) = next.or_else(|| self.bands.first_key_value()) {
            let behind = band.begin().as_slice().into();
            self.progress.pass.get_or_insert(MergePass { band, begun_at: self.next, behind });
        }
    }

    /// Continues the pass, if there is one, until it has merged about `bytes_max` or `rows_max`.
    /// Returns the number of merged rows.
    fn merge(
        &mut self,
        txn: &mut heed::RwTxn<'_>,
        bytes_max: usize,
        rows_max: usize,
        on_change: &dyn Fn(),
    ) -> heed::Result<usize> {
        let mut bytes = 0;
        let mut rows = 0;
        let mut row = Vec::new();

        while let Some(pass) =
            self.progress.pass.as_mut().filter(|_| bytes < bytes_max && rows < rows_max)
        {
            let left = self.buffered.range((Bound::Excluded(&pass.behind[..]), Bound::Unbounded));
            let slice: Vec<(Key, u64)> = left
                .take_while(|(row_key, _)| Band::for_row(row_key) == pass.band)
                // Later records outlive this pass, so their rows stay buffered.
                .filter(|(_, number)| **number < pass.begun_at)
                .take(SLICE_ROWS)
                .map(|(row_key, number)| (row_key.clone(), *number))
                .collect();
            let Some((last, _)) = slice.last() else {
                // The pass ends once the previous band's records are deleted. They nearly always
                // are: deleting is faster than buffering.
                if self.progress.merged.is_none() {
                    let merged = Some((pass.band, pass.begun_at));
                    self.progress = MergeProgress { pass: None, last: Some(pass.band), merged };
                }
                break;
            };

            pass.behind = last.clone();
            rows += slice.len();
            for (row_key, number) in slice {
                self.recorded(txn, &row_key, number)?.clone_into(&mut row);
                self.rows.put(txn, &row_key, &row)?;
                self.buffered.remove(&row_key);
                bytes += row_key.len() + row.len();
                on_change();
            }
        }
        Ok(rows)
    }

    /// Deletes up to `records_max` merged records.
    fn delete_merged(&mut self, txn: &mut heed::RwTxn<'_>, records_max: usize) -> heed::Result<()> {
        let Some((band, end)) = self.progress.merged else { return Ok(()) };
        let first = band.key(0);
        let past = band.key(end);
        let merged = (Bound::Included(&first[..]), Bound::Excluded(&past[..]));
        let left = self.recent.range(txn, &merged)?.nth(records_max).transpose()?;
        let left = left.map(|(key, _)| key.to_vec());

        let merged = (merged.0, Bound::Excluded(left.as_deref().unwrap_or(&past)));
        self.recent.delete_range(txn, &merged)?;
        if left.is_some() {
            return Ok(());
        }

        self.progress.merged = None;
        if self.bands.get(&band).is_some_and(|last| *last < end) {
            self.bands.remove(&band);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Memtable {
        /// Merges every row and deletes every record.
        pub(crate) fn merge_all(&mut self, txn: &mut heed::RwTxn<'_>) {
            while !self.bands.is_empty() {
                self.delete_merged(txn, usize::MAX).unwrap();
                self.begin_pass();
                self.merge(txn, usize::MAX, usize::MAX, &|| ()).unwrap();
            }
            assert_eq!(self.recent.len(txn).unwrap(), 0);
        }
    }
}
