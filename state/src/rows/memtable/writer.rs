//! Decides which rows are buffered, and merges them into `rows`.
//!
//! A small table is written directly, because the changes of one transaction share its pages
//! anyway.
//!
//! Buffered rows are merged in passes, one [`Band`] of adjacent shards at a time. Each transaction
//! merges as many bytes as it buffered, so that no transaction takes long. When a pass ends, all of
//! the band's records from before the pass are merged, and can be deleted.
//!
//! While the map exceeds its limit, a transaction merges at least as many rows as it changed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound;

use disk::Fault;
use disk::fault::OrFault;

use super::record::{self, Band};
use super::{BUFFERED_BYTES_MAX, Memtable, Place, RowKey, recorded};
use crate::format::blob::Stored;
use crate::format::row::Row;
use crate::format::seal;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};
use crate::rows::table::Limits;
use crate::rows::table::limits::{branch_pages, dirty_bytes};

/// Merging starts at no more than this size of records. That is about 700,000 rows of 100 bytes.
/// In a table of 5,000,000 such rows, each write of a 4 KiB page then merges four rows.
const RECENT_BYTES_MAX: usize = 128 << 20;

/// In a smaller state, merging starts at one page of records per this many pages of rows. Several
/// rows are then buffered for each page of `rows`.
const ROWS_PER_RECENT: usize = 4;

/// Rows are buffered if the table has more than this many pages per change of a transaction. With
/// fewer, changes share most pages anyway.
const PAGES_PER_CHANGE: usize = 2;

/// A transaction with this many changes has several for most shards that it writes.
const BUSY_CHANGES: usize = 1024;

/// A transaction stops buffering once it has written records of this size. Otherwise one large
/// entry could grow the map far beyond its limit.
const RECORDED_BYTES_MAX: usize = 8 << 20;

/// How many rows may wait in memory for their records to be cancelled.
const PLACED_MAX: usize = 4096;

/// How many rows are merged at once.
const SLICE_ROWS: usize = 256;

/// The part of a memtable that readers do not need.
#[derive(Default)]
pub(super) struct Writer {
    /// Whether changed rows are currently buffered.
    buffering: bool,
    /// Whether the last transaction had at least [`BUSY_CHANGES`].
    busy: bool,
    /// The number of changes in the open transaction, and the size of the rows that it wrote.
    changed: usize,
    written_bytes: usize,
    /// The further pages that the open transaction changed because of long keys.
    branch_pages: usize,
    /// Rows that the open transaction changed directly in `rows`, and whose older records must be
    /// cancelled.
    placed: BTreeSet<RowKey>,
    /// The bytes of records that the open transaction wrote, plus one for each row that it removed
    /// in a run.
    recorded_bytes: usize,
    /// The numbers of the open transaction's first record, and of the next record.
    begun_at: u64,
    next: u64,
    /// The bands that have records, each with the number of its last record.
    bands: BTreeMap<Band, u64>,
    pass: Option<MergePass>,
    /// The band of the last finished pass.
    last: Option<Band>,
    /// This band's records below this number are already merged into `rows`.
    merged: Option<(Band, u64)>,
}

/// The merge of one band, which spans transactions.
struct MergePass {
    band: Band,
    /// The number of the first record written after the pass began.
    begun_at: u64,
    /// The key of the last merged row.
    behind: RowKey,
}

impl Writer {
    /// Registers a record that an earlier transaction wrote.
    pub(super) fn register(&mut self, band: Band, number: u64) {
        self.next = self.next.max(number + 1);
        self.begun_at = self.next;
        self.bands.insert(band, number);
    }

    /// Whether the row may have been merged by a pass whose records are not deleted yet.
    fn was_merged(&self, row_key: &[u8]) -> bool {
        let band = Band::for_row(row_key);
        self.pass.as_ref().is_some_and(|pass| pass.band == band && *row_key <= *pass.behind)
            || self.merged.is_some_and(|(merged, _)| merged == band)
    }

    /// Returns a pass over the next band, in round-robin order.
    fn next_pass(&self) -> Option<MergePass> {
        let behind = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.bands.range((behind, Bound::Unbounded)).next();
        let (&band, _) = next.or_else(|| self.bands.first_key_value())?;
        Some(MergePass { band, begun_at: self.next, behind: band.begin().as_slice().into() })
    }
}

impl Memtable {
    /// Writes a row, whose `old` place is `None` if it is new. If `directly` is set it goes into
    /// `rows`, and otherwise wherever is cheaper.
    pub(crate) fn write(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        (row_key, row): (&[u8], Stored<'_>),
        old: Option<Place>,
        directly: bool,
    ) -> Result<(), Fault> {
        self.count_change(tables, txn, row_key)?;
        self.writer.written_bytes += row_key.len() + row.bytes();
        let has_space = self.writer.recorded_bytes < RECORDED_BYTES_MAX;
        if self.writer.buffering && has_space && row.bytes() <= BUFFERED_BYTES_MAX && !directly {
            return self.buffer(tables, txn, (row_key, row), old);
        }

        // A new row has no records to cancel: its last removal has cancelled them.
        if let Some(old) = old {
            self.mark_placed(row_key, old);
        }
        // Write straight into the page, so that a value of several megabytes is copied only once.
        let written =
            tables.rows.put_reserved(txn, row_key, row.bytes(), |space| row.write_to(space));
        written.or_fault("write row", tables.path())
    }

    /// Removes an existing row. Removals are not buffered, because they must free space.
    pub(crate) fn remove(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        row_key: &[u8],
        old: Place,
    ) -> Result<(), Fault> {
        let was_placed = tables.rows.delete(txn, row_key).or_fault("delete row", tables.path())?;
        assert!(was_placed || old != Place::Placed, "a row that is removed must exist");
        self.count_change(tables, txn, row_key)?;
        self.mark_placed(row_key, old);
        Ok(())
    }

    fn count_change(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        row_key: &[u8],
    ) -> Result<(), Fault> {
        self.writer.changed += 1;
        self.writer.branch_pages += branch_pages(row_key);
        if self.writer.placed.len() >= PLACED_MAX {
            self.cancel_placed(tables, txn)?;
        }
        Ok(())
    }

    /// Whether transactions are so large that rows which are appended to a shard share pages.
    pub(crate) fn is_busy(&self) -> bool {
        self.writer.busy
    }

    /// Estimates the pages that the open transaction has changed or will merge into, in bytes.
    pub(crate) fn dirty_bytes(&self, tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<usize> {
        let pages = self.writer.changed + self.writer.branch_pages;
        Ok(dirty_bytes(tables.rows, txn, pages)? + self.writer.written_bytes)
    }

    /// Removes a run of adjacent, existing rows.
    pub(crate) fn remove_run(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        keys: &[RowKey],
    ) -> Result<(), Fault> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(()) };
        let bounds = (Bound::Included(&first[..]), Bound::Included(&last[..]));
        tables.rows.delete_range(txn, &bounds).or_fault("delete rows", tables.path())?;

        let buffered: Vec<_> = self.buffered.range(bounds).map(|(key, _)| key.clone()).collect();
        for row_key in buffered {
            self.buffered.remove(&row_key);
            self.writer.placed.insert(row_key);
        }
        let merged: Vec<_> =
            keys.iter().filter(|key| self.writer.was_merged(key)).cloned().collect();
        self.writer.placed.extend(merged);

        self.writer.changed += keys.len();
        // Keep merging in a table that only shrinks, so that its records are deleted too.
        self.writer.recorded_bytes += keys.len();
        Ok(())
    }

    /// Marks `rows` as up to date for this key.
    fn mark_placed(&mut self, row_key: &[u8], old: Place) {
        let was_buffered = old != Place::Placed;
        if was_buffered {
            self.buffered.remove(row_key);
        }
        if was_buffered || self.writer.was_merged(row_key) {
            self.writer.placed.insert(row_key.into());
        }
    }

    /// Buffers a row, replacing the one that was buffered under its key.
    fn buffer(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        (row_key, row): (&[u8], Stored<'_>),
        old: Option<Place>,
    ) -> Result<(), Fault> {
        let number = match old {
            // Reuse this transaction's record, so that a hot row has only one per transaction.
            Some(Place::Buffered(last)) if last >= self.writer.begun_at => last,
            _ => {
                self.writer.placed.remove(row_key);
                self.buffered.insert(row_key, self.writer.next);
                self.writer.next
            }
        };
        self.record(tables, txn, number, (row_key, Some(row)))
    }

    fn record(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        number: u64,
        (row_key, row): (&[u8], Option<Stored<'_>>),
    ) -> Result<(), Fault> {
        let key = Band::for_row(row_key).key(number);
        let value = seal::seal(&key, record::encode(row_key, row));
        self.writer.next = self.writer.next.max(number + 1);
        self.writer.bands.insert(Band::for_row(row_key), number);
        self.writer.recorded_bytes += value.len();
        tables.recent.put(txn, &key, &value).or_fault("write recent row", tables.path())
    }

    /// Cancels the older records of the rows that were changed directly.
    fn cancel_placed(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        for row_key in mem::take(&mut self.writer.placed) {
            self.record(tables, txn, self.writer.next, (&row_key, None))?;
        }
        Ok(())
    }

    /// Finishes the transaction: cancels outdated records, and merges rows if a merge is due.
    pub(crate) fn write_back(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        limits: Limits,
    ) -> Result<(), Fault> {
        self.cancel_placed(tables, txn)?;

        let rows = tables.rows.stat(txn).or_fault("measure rows", tables.path())?;
        let pages = rows.leaf_pages;
        let page_bytes = rows.page_size as usize;
        let recent =
            tables.recent.stat(txn).or_fault("measure recent rows", tables.path())?.leaf_pages;
        let most = (pages / ROWS_PER_RECENT).min(RECENT_BYTES_MAX / page_bytes);
        if self.writer.pass.is_none() && recent > most {
            self.writer.pass = self.writer.next_pass();
        }

        let bytes = mem::take(&mut self.writer.recorded_bytes);
        let changed = mem::take(&mut self.writer.changed);
        // Merging could delete this transaction's own records: see `table::loose`.
        if bytes < RECORDED_BYTES_MAX * 3 / 2 {
            let rows_max = changed + SLICE_ROWS;
            let merged = self.merge(tables, txn, bytes, rows_max)?;
            self.delete_merged(tables, txn, 2 * changed + SLICE_ROWS)?;
            self.shrink(tables, txn, limits.memtable_bytes, rows_max.saturating_sub(merged))?;
        }

        // No transaction changes more pages than its limit, however many changes this one had.
        let shared_pages = (PAGES_PER_CHANGE * changed).min(limits.dirty_bytes / page_bytes);
        self.writer.buffering = pages > shared_pages;
        self.writer.busy = changed >= BUSY_CHANGES;
        self.writer.written_bytes = 0;
        self.writer.branch_pages = 0;
        self.writer.begun_at = self.writer.next;
        Ok(())
    }

    /// Merges about `rows_max` rows, in as many passes as that takes, or until the map fits.
    fn shrink(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        bytes_max: usize,
        rows_max: usize,
    ) -> Result<(), Fault> {
        let mut merged = 0;
        while self.buffered.bytes() > bytes_max && merged < rows_max {
            self.writer.pass = self.writer.pass.take().or_else(|| self.writer.next_pass());
            let rows = self.merge(tables, txn, usize::MAX, 1)?;
            if rows == 0 && self.writer.pass.is_some() {
                self.delete_merged(tables, txn, usize::MAX)?;
            }
            merged += rows;
        }
        Ok(())
    }

    /// Continues the pass, if there is one, until it has merged about `bytes_max` or `rows_max`.
    /// Returns the number of merged rows.
    fn merge(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        bytes_max: usize,
        rows_max: usize,
    ) -> Result<usize, Fault> {
        let mut bytes = 0;
        let mut rows = 0;
        let mut row = Vec::new();

        while let Some(pass) =
            self.writer.pass.as_mut().filter(|_| bytes < bytes_max && rows < rows_max)
        {
            let left = (Bound::Excluded(&pass.behind[..]), Bound::Unbounded);
            let left = self.buffered.range(left);
            let slice: Vec<(RowKey, u64)> = left
                .take_while(|(row_key, _)| Band::for_row(row_key) == pass.band)
                // Later records outlive this pass, so their rows stay buffered.
                .filter(|(_, number)| **number < pass.begun_at)
                .take(SLICE_ROWS)
                .map(|(row_key, number)| (row_key.clone(), *number))
                .collect();
            let Some((last, _)) = slice.last() else {
                // The pass ends once the previous band's records are deleted. They nearly always
                // are: deleting is faster than buffering.
                if self.writer.merged.is_none() {
                    self.writer.merged = Some((pass.band, pass.begun_at));
                    self.writer.last = Some(pass.band);
                    self.writer.pass = None;
                }
                break;
            };

            pass.behind = last.clone();
            rows += slice.len();
            for (row_key, number) in slice {
                let stored = recorded(tables.recent, txn, (&row_key, number));
                stored.or_fault("merge row", tables.path())?.clone_into(&mut row);
                tables.rows.put(txn, &row_key, &row).or_fault("merge row", tables.path())?;
                self.buffered.remove(&row_key);
                bytes += row_key.len() + row.len();
            }
        }
        Ok(rows)
    }

    /// Deletes up to `records_max` merged records.
    fn delete_merged(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        records_max: usize,
    ) -> Result<(), Fault> {
        let Some((band, end)) = self.writer.merged else { return Ok(()) };
        let fault = "delete recent rows";
        let first = band.key(0);
        let past = band.key(end);
        let merged = (Bound::Included(&first[..]), Bound::Excluded(&past[..]));
        let mut records = tables.recent.range(txn, &merged).or_fault(fault, tables.path())?;
        let left = records.nth(records_max).transpose().or_fault(fault, tables.path())?;
        let left = left.map(|(key, _)| key.to_vec());
        drop(records);

        let merged = (merged.0, Bound::Excluded(left.as_deref().unwrap_or(&past)));
        tables.recent.delete_range(txn, &merged).or_fault(fault, tables.path())?;
        if left.is_some() {
            return Ok(());
        }

        self.writer.merged = None;
        if self.writer.bands.get(&band).is_some_and(|last| *last < end) {
            self.writer.bands.remove(&band);
        }
        Ok(())
    }
}

/// Whether a row fills its own pages, so that buffering it gains nothing.
pub(crate) fn is_long(row: &Row<'_>) -> bool {
    row.stored_bytes() > BUFFERED_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Memtable {
        /// Merges every row and deletes every record.
        pub(crate) fn merge_all(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) {
            self.delete_merged(tables, txn, usize::MAX).unwrap();
            while let Some(pass) = self.writer.next_pass() {
                self.writer.pass = Some(pass);
                self.merge(tables, txn, usize::MAX, usize::MAX).unwrap();
                self.delete_merged(tables, txn, usize::MAX).unwrap();
            }
            assert_eq!(tables.recent.len(txn).unwrap(), 0);
        }
    }
}
