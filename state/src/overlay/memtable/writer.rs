//! Writes a layer's rows, and decides which of them are buffered.
//!
//! Rows that share their pages go straight to `rows`, because buffering would only write them
//! twice. That holds for a small table, an import, a change log, and any range that is busy.
//! Deletes are never buffered, because they must free space.

use std::ops::Bound;

use super::record::{self, Band};
use super::{BUFFERED_BYTES_MAX, BufferedRange, Memtable};
use crate::overlay::{Key, Pair, seal};

/// This many puts among a page's worth of rows are cheaper to write in place. Those rows lie on
/// about two pages.
const SHARING_MIN: usize = 8;

/// Where puts are scattered, this many are buffered before the next look at the table. Each look
/// may read a page from the disk.
const SCATTERED_RUN: usize = 8;

/// A table of up to this many pages is written in place if it gets a put for each. In a larger one,
/// that could change far more pages than [`Memtable::pages_of_puts`] allows for.
const SMALL_PAGES_MAX: usize = 256;

/// What a row takes in a page, besides its key and value.
const NODE_BYTES: usize = 10;

/// A transaction stops buffering once it has written records of this size. Otherwise one large
/// layer could grow the map far beyond its limit.
pub(super) const RECORDED_BYTES_MAX: usize = 8 << 20;

/// How many keys of a deleted range are in memory at once.
const SLICE_KEYS: usize = 4096;

impl Memtable {
    /// Writes rows that are in key order, and calls `on_change` after each.
    pub(crate) fn put_all(
        &mut self,
        txn: &mut heed::RwTxn<'_>,
        mut puts: &[Pair<'_>],
        on_change: &dyn Fn(),
    ) -> heed::Result<()> {
        let table = self.rows.stat(txn)?;
        let is_small = table.leaf_pages <= puts.len().min(SMALL_PAGES_MAX);
        let page_bytes = table.page_size as usize;

        while !puts.is_empty() {
            let sharing =
                if is_small { puts.len() } else { self.count_sharing(txn, puts, page_bytes)? };
            let is_scattered = !is_small && sharing < SHARING_MIN;
            let length = if is_scattered { puts.len().min(SCATTERED_RUN) } else { sharing };

            for &(row_key, row) in puts.split_off(..length).unwrap_or_default() {
                let fits = (1..=BUFFERED_BYTES_MAX).contains(&row.len());
                if is_scattered && fits && self.recorded_bytes < RECORDED_BYTES_MAX {
                    self.changed += 1;
                    self.buffered.insert(row_key, self.next);
                    self.record(txn, row_key, row)?;
                } else {
                    self.cancel(txn, row_key)?;
                    self.rows.put(txn, row_key, row)?;
                }
                on_change();
            }
        }
        Ok(())
    }

    /// Estimates the pages that a checkpoint changes for this many short puts, in a table of
    /// `table_pages`. Each either shares its page, or is buffered and has another row merged.
    pub(crate) fn pages_of_puts(&self, puts: usize, table_pages: usize) -> usize {
        // A merge touches the most pages if the buffered rows are spread evenly.
        let merged_pages = puts * table_pages / self.buffered.len().max(1);
        merged_pages.clamp(2 * puts / SHARING_MIN, puts)
    }

    /// Counts the puts that fall among one page's worth of rows, from the first put on.
    fn count_sharing(
        &self,
        txn: &heed::RoTxn<'_>,
        puts: &[Pair<'_>],
        page_bytes: usize,
    ) -> heed::Result<usize> {
        let start = puts.first().map_or(Bound::Unbounded, |(first, _)| Bound::Included(*first));
        let mut bytes = 0;
        for pair in self.rows.range(txn, &(start, Bound::Unbounded))? {
            let (row_key, row) = pair?;
            bytes += NODE_BYTES + row_key.len() + row.len().min(BUFFERED_BYTES_MAX);
            if bytes > page_bytes {
                return Ok(puts.partition_point(|(put, _)| *put <= row_key));
            }
        }
        Ok(puts.len())
    }

    /// Deletes the rows in a range, and returns their number.
    pub(crate) fn delete_range(
        &mut self,
        txn: &mut heed::RwTxn<'_>,
        (start, end): (Bound<&[u8]>, Bound<&[u8]>),
    ) -> heed::Result<usize> {
        let mut deleted = 0;
        let mut last: Option<Key> = None;
        loop {
            let rest = (last.as_deref().map_or(start, Bound::Excluded), end);
            let mut keys = self.first_keys(txn, rest)?;
            for row_key in &keys {
                self.cancel(txn, row_key)?;
            }

            deleted += keys.len();
            if keys.len() < SLICE_KEYS {
                break;
            }
            last = keys.pop();
        }

        // Keep merging in a table that only shrinks, so that its records are deleted too.
        self.recorded_bytes += deleted;
        self.rows.delete_range(txn, &(start, end))?;
        Ok(deleted)
    }

    fn first_keys(
        &self,
        txn: &heed::RoTxn<'_>,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> heed::Result<Vec<Key>> {
        let mut rows = BufferedRange::new(self, txn, bounds, true)?;
        let pairs = std::iter::from_fn(|| rows.next_pair().transpose());
        pairs.take(SLICE_KEYS).map(|pair| pair.map(|(row_key, _)| row_key.into())).collect()
    }

    /// Cancels the records of a row that is about to change in `rows`.
    pub(crate) fn cancel(&mut self, txn: &mut heed::RwTxn<'_>, row_key: &[u8]) -> heed::Result<()> {
        self.changed += 1;
        // A missing row has no records: its last removal has cancelled them.
        let has_records = self.buffered.remove(row_key)
            || (self.progress.was_merged(row_key) && self.rows.get(txn, row_key)?.is_some());
        if has_records { self.record(txn, row_key, &[]) } else { Ok(()) }
    }

    fn record(
        &mut self,
        txn: &mut heed::RwTxn<'_>,
        row_key: &[u8],
        row: &[u8],
    ) -> heed::Result<()> {
        let band = Band::for_row(row_key);
        let key = band.key(self.next);
        let value = seal::seal(&key, record::encode(row_key, row));

        self.bands.insert(band, self.next);
        self.next += 1;
        self.recorded_bytes += value.len();
        self.recent.put(txn, &key, &value)
    }
}
