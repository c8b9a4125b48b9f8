//! Memtable: rows that changed lately, on their way into the table `rows`.
//!
//! LMDB writes pages. A put that goes straight to its place changes a page of 4 KiB for some
//! hundred bytes, and with millions of rows no other put of its transaction is on that page.
//! So a row that changes waits: its transaction adds a record of it to the table `recent`, one
//! behind the other, and where that is stays in memory. When there are many records, rows move
//! to `rows` in the order of their keys, neighbours together; then records are forgotten. It
//! is the upper level of a log-structured merge-tree (O'Neil et al., 1996), whose lower level
//! is one B+ tree.
//!
//! * [`Memtable`] is what waits, as of one transaction: for whoever looks at the state.
//! * [`Writer`] is what changes it.
//! * `record`: the bytes of a record.
//!
//! # Layout
//!
//! `recent`: `band:2 | number:8` -> sealed record. A band is some neighbouring shards, and
//! numbers rise.
//!
//! # Invariants
//!
//! * K6: a row is what its last record says; without a record, it is what `rows` has.
//!
//! # Limits
//!
//! [`RECENT_PAGES_MAX`](writer::RECENT_PAGES_MAX) of records before rows move on. A row above
//! [`WAITING_BYTES_MAX`] never waits: it has pages to itself anyway.

mod record;
#[cfg(test)]
mod tests;
mod writer;

use std::iter::Peekable;
use std::sync::Arc;

use disk::Fault;
use disk::fault::OrFault;
use heed::types::Bytes;
use heed::{MdbError, RoRange, RoTxn};
use imbl::OrdMap;
use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

use crate::key::KeyBounds;
use crate::seal;
use crate::tables::{Table, Tables};
use record::Band;
use writer::Writer;
pub(crate) use writer::is_long;

/// The longest row that waits, as it is stored. LMDB puts two of these on a page.
const WAITING_BYTES_MAX: usize = 1 << 10;

/// A row's key in `rows`.
type RowKey = Arc<[u8]>;

/// The rows that wait, as of one transaction.
#[derive(Default)]
pub(crate) struct Memtable {
    /// The number of each one's last record.
    waiting: OrdMap<RowKey, u64>,
    writer: Writer,
}

impl Memtable {
    /// Reads what is on record.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let mut memtable = Self::default();
        for record in tables.recent.iter(txn).or_fault("read recent rows", tables.path())? {
            let (key, value) = record.or_fault("read recent rows", tables.path())?;
            let broken = || seal::broken(key, tables.path());
            let (band, number) = record::parse(key).ok_or_else(broken)?;
            let record = seal::open(key, value).and_then(record::decode);
            let here = record.filter(|(row_key, _)| Band::of(row_key) == band);
            match here.ok_or_else(broken)? {
                (row_key, []) => memtable.waiting.remove(row_key),
                (row_key, _) => memtable.waiting.insert(row_key.into(), number),
            };
            memtable.writer.found(band, number);
        }
        Ok(memtable)
    }

    /// A copy that is only read. The map is persistent, so this takes constant time.
    pub(crate) fn frozen(&self) -> Self {
        Self { waiting: self.waiting.clone(), writer: Writer::default() }
    }

    /// The stored row under `row_key`, wherever it is (K6).
    pub(crate) fn get<'t>(
        &self,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
    ) -> heed::Result<Option<&'t [u8]>> {
        match self.waiting.get(row_key) {
            Some(number) => recorded(tables.recent, txn, (row_key, *number)).map(Some),
            None => tables.rows.get(txn, row_key),
        }
    }

    /// The stored rows with keys in `bounds`, in order, wherever they are (K6).
    pub(crate) fn range<'t>(
        &'t self,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Rows<'t>> {
        Ok(Rows {
            placed: tables.rows.range(txn, bounds)?.peekable(),
            waiting: self.waiting.range::<_, [u8]>(*bounds).peekable(),
            recent: tables.recent,
            txn,
        })
    }
}

/// The row that this record is of. There is one: LMDB's transaction and the memtable belong
/// together.
fn recorded<'t>(
    recent: Table,
    txn: &'t RoTxn<'_>,
    (row_key, number): (&[u8], u64),
) -> heed::Result<&'t [u8]> {
    let key = Band::of(row_key).key(number);
    let body = recent.get(txn, &key)?.and_then(|value| seal::open(&key, value));
    let (_, row) = body.and_then(record::decode).ok_or(MdbError::Corrupted)?;
    Ok(row)
}

/// Rows of both levels, in the order of their keys.
pub(crate) struct Rows<'t> {
    placed: Peekable<RoRange<'t, Bytes, Bytes>>,
    waiting: Peekable<RangedIter<'t, RowKey, u64, DefaultSharedPtr>>,
    recent: Table,
    txn: &'t RoTxn<'t>,
}

impl<'t> Iterator for Rows<'t> {
    type Item = heed::Result<(&'t [u8], &'t [u8])>;

    fn next(&mut self) -> Option<Self::Item> {
        let waiting = self.waiting.peek().map(|(row_key, _)| &row_key[..]);
        match (self.placed.peek(), waiting) {
            (Some(Ok((placed, _))), Some(waiting)) if *placed == waiting => {
                let _older = self.placed.next();
            }
            (Some(Ok((placed, _))), Some(waiting)) if *placed > waiting => {}
            (Some(_), _) => return self.placed.next(),
            (None, _) => {}
        }
        let (row_key, number) = self.waiting.next()?;
        let row = recorded(self.recent, self.txn, (row_key, *number));
        Some(row.map(|row| (&row_key[..], row)))
    }
}
