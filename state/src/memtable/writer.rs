//! Writer: what makes rows wait, and has them move on?
//!
//! In a small table the changes of one transaction meet on its pages anyway, and no row waits.
//!
//! Rows that wait move in passes, one [`Band`] of neighbouring shards after the other. A
//! transaction moves as much as it adds, from where the last one ended, so that none of them is
//! long. When a pass is over, every row of the band has moved that waited at its beginning: the
//! band's records from before then say nothing that `rows` does not.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound;

use disk::Fault;
use disk::fault::OrFault;
use heed::RwTxn;

use super::record::{self, Band};
use super::{Memtable, RowKey, WAITING_BYTES_MAX, recorded};
use crate::row::Row;
use crate::seal;
use crate::tables::Tables;

/// Pages of records at which rows begin to move, at most: 128 MiB. Some 700,000 rows of 100
/// bytes wait then, with about 100 bytes of memory each. With 5,000,000 of these in the table,
/// a page that is written gets four of them; with more memory, more.
const RECENT_PAGES_MAX: usize = 32 << 10;

/// In a smaller state rows move when there is a page of records for so many pages of rows. By
/// then several wait for each of these.
const ROWS_PER_RECENT: usize = 4;

/// Rows wait if their table has more pages than so many for each change of a transaction.
/// With fewer, several changes meet on most pages without having waited.
const PAGES_PER_CHANGE: usize = 2;

/// Rows that move at once.
const SLICE_ROWS: usize = 256;

/// The memtable of whoever applies entries.
#[derive(Default)]
pub(super) struct Writer {
    /// Whether rows that change now wait.
    rows_wait: bool,
    /// Changes of the open transaction.
    changed: usize,
    /// Rows that it wrote or removed in their places, if something older is on record.
    placed: BTreeSet<RowKey>,
    /// Bytes that it put on record.
    recorded_bytes: usize,
    /// The numbers of its first record, and of the next one.
    begun_at: u64,
    next: u64,
    /// Bands with rows on record, each with the number of the last one.
    bands: BTreeMap<Band, u64>,
    pass: Option<Pass>,
    /// The band that the last pass was over.
    last: Option<Band>,
    /// Its records below this number, which say nothing that `rows` does not.
    spent: Option<(Band, u64)>,
}

/// A walk over the rows of a band that wait, from one transaction to the next.
struct Pass {
    band: Band,
    /// The first record that was written since it began.
    begun_at: u64,
    /// The last row that has moved.
    behind: RowKey,
}

impl Writer {
    /// Notes a record that an earlier transaction wrote.
    pub(super) fn found(&mut self, band: Band, number: u64) {
        self.next = self.next.max(number + 1);
        self.begun_at = self.next;
        self.bands.insert(band, number);
    }

    /// Over the band behind the last one, or over the first one.
    fn next_pass(&self) -> Option<Pass> {
        let behind = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.bands.range((behind, Bound::Unbounded)).next();
        let (&band, _) = next.or_else(|| self.bands.first_key_value())?;
        Some(Pass { band, begun_at: self.next, behind: band.begin().as_slice().into() })
    }
}

impl Memtable {
    /// Writes a row in place of an older one, of which it is said whether it [`is_long`].
    pub(crate) fn write(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        (row_key, row): (&[u8], &Row<'_>),
        replaces_long: bool,
    ) -> Result<(), Fault> {
        assert!(row.version > 0, "versions start at 1");
        // What a long one takes is given back at once, too.
        if self.writer.rows_wait && !is_long(row) && !replaces_long {
            let mut stored = Vec::with_capacity(row.stored_bytes());
            row.write_to(&mut stored).expect("memory takes it");
            return self.wait(tables, txn, (row_key, &stored));
        }
        // Written straight into the page: a value of megabytes is copied once.
        let written =
            tables.rows.put_reserved(txn, row_key, row.stored_bytes(), |space| row.write_to(space));
        self.note_placed(row_key);
        written.or_fault("write row", tables.path())
    }

    /// Removes a row that is there. Removals do not wait: they are how room is made.
    pub(crate) fn remove(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        row_key: &[u8],
    ) -> Result<(), Fault> {
        let was_placed = tables.rows.delete(txn, row_key).or_fault("delete row", tables.path())?;
        let has_waited = self.note_placed(row_key);
        assert!(was_placed || has_waited, "a row that was read is removed");
        Ok(())
    }

    /// `rows` has what there is under this key. Returns whether something else has waited.
    fn note_placed(&mut self, row_key: &[u8]) -> bool {
        self.writer.changed += 1;
        if self.writer.bands.contains_key(&Band::of(row_key)) {
            self.writer.placed.insert(row_key.into());
        }
        self.waiting.remove(row_key).is_some()
    }

    /// Has a row wait, in place of one that has waited.
    fn wait(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        (row_key, row): (&[u8], &[u8]),
    ) -> Result<(), Fault> {
        self.writer.changed += 1;
        self.writer.placed.remove(row_key);
        let last = self.waiting.get(row_key).copied();
        // A row that changes all the time has one record for each transaction.
        let last = last.filter(|last| *last >= self.writer.begun_at);
        let number = last.unwrap_or(self.writer.next);
        self.record(tables, txn, number, (row_key, row))?;
        self.writer.bands.insert(Band::of(row_key), number);
        self.waiting.insert(row_key.into(), number);
        Ok(())
    }

    fn record(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        number: u64,
        (row_key, row): (&[u8], &[u8]),
    ) -> Result<(), Fault> {
        let key = Band::of(row_key).key(number);
        let value = seal::seal(&key, record::encode(row_key, row));
        self.writer.next = self.writer.next.max(number + 1);
        self.writer.recorded_bytes += value.len();
        tables.recent.put(txn, &key, &value).or_fault("write recent row", tables.path())
    }

    /// Ends the transaction's work: all of it is on record, and rows move on if it is time.
    pub(crate) fn write_back(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        for row_key in mem::take(&mut self.writer.placed) {
            self.record(tables, txn, self.writer.next, (&row_key, &[]))?;
        }
        let pages = tables.rows.stat(txn).or_fault("measure rows", tables.path())?.leaf_pages;
        let recent =
            tables.recent.stat(txn).or_fault("measure recent rows", tables.path())?.leaf_pages;
        let most = (pages / ROWS_PER_RECENT).min(RECENT_PAGES_MAX);
        if self.writer.pass.is_none() && recent > most {
            self.writer.pass = self.writer.next_pass();
        }
        let (bytes, changed) =
            (mem::take(&mut self.writer.recorded_bytes), mem::take(&mut self.writer.changed));
        self.merge(tables, txn, bytes)?;
        self.forget(tables, txn, 2 * changed + SLICE_ROWS)?;
        self.writer.rows_wait = pages > PAGES_PER_CHANGE * changed;
        self.writer.begun_at = self.writer.next;
        Ok(())
    }

    /// Moves the next rows of the pass, if there is one, to their places: so many bytes, or
    /// all that are left.
    fn merge(&mut self, tables: &Tables, txn: &mut RwTxn<'_>, bytes: usize) -> Result<(), Fault> {
        let mut moved = 0;
        while let Some(pass) = self.writer.pass.as_mut().filter(|_| moved < bytes) {
            let left = (Bound::Excluded(&pass.behind[..]), Bound::Unbounded);
            let left = self.waiting.range::<_, [u8]>(left);
            let slice: Vec<(RowKey, u64)> = left
                .take_while(|(row_key, _)| Band::of(row_key) == pass.band)
                .take(SLICE_ROWS)
                .map(|(row_key, number)| (row_key.clone(), *number))
                .collect();
            let Some((last, _)) = slice.last() else {
                // Records go faster than rows come: those of the last band are hardly ever left.
                if self.writer.spent.is_none() {
                    self.writer.spent = Some((pass.band, pass.begun_at));
                    self.writer.last = Some(pass.band);
                    self.writer.pass = None;
                }
                break;
            };
            pass.behind = last.clone();
            for (row_key, number) in slice {
                let row = recorded(tables.recent, txn, (&row_key, number));
                let row = row.or_fault("move row", tables.path())?.to_vec();
                tables.rows.put(txn, &row_key, &row).or_fault("move row", tables.path())?;
                self.waiting.remove(&row_key);
                moved += row_key.len() + row.len();
            }
        }
        Ok(())
    }

    /// Deletes so many records that are done with.
    fn forget(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        records_max: usize,
    ) -> Result<(), Fault> {
        let Some((band, end)) = self.writer.spent else { return Ok(()) };
        let fault = "forget recent rows";
        let (first, past) = (band.key(0), band.key(end));
        let spent = (Bound::Included(&first[..]), Bound::Excluded(&past[..]));
        let mut records = tables.recent.range(txn, &spent).or_fault(fault, tables.path())?;
        let left = records.nth(records_max).transpose().or_fault(fault, tables.path())?;
        let left = left.map(|(key, _)| key.to_vec());
        drop(records);
        let spent = (spent.0, Bound::Excluded(left.as_deref().unwrap_or(&past)));
        tables.recent.delete_range(txn, &spent).or_fault(fault, tables.path())?;
        if left.is_some() {
            return Ok(());
        }
        self.writer.spent = None;
        if self.writer.bands.get(&band).is_some_and(|last| *last < end) {
            self.writer.bands.remove(&band);
        }
        if self.writer.bands.is_empty() {
            // What is left says that rows are in their places, and nothing says otherwise.
            tables.recent.clear(txn).or_fault(fault, tables.path())?;
        }
        Ok(())
    }
}

/// Whether a row has pages to itself, and so no reason to wait.
pub(crate) fn is_long(row: &Row<'_>) -> bool {
    row.stored_bytes() > WAITING_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Memtable {
        /// Has all rows in their places and nothing on record, as if they had never waited.
        pub(crate) fn merge_all(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) {
            self.forget(tables, txn, usize::MAX).unwrap();
            while let Some(pass) = self.writer.next_pass() {
                self.writer.pass = Some(pass);
                self.merge(tables, txn, usize::MAX).unwrap();
                self.forget(tables, txn, usize::MAX).unwrap();
            }
            assert_eq!(tables.recent.len(txn).unwrap(), 0);
        }
    }
}
