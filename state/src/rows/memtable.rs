//! Buffers changed rows, and merges them into the table `rows` in key order.
//!
//! LMDB writes whole pages. With millions of rows, each put of a hundred bytes would write a page
//! of 4 KiB of its own. So a changed row is first appended as a record to the table `recent`, and
//! a map in memory points from its key to that record. When `recent` has grown, rows are merged
//! into `rows`, neighbours together, and their records are deleted. This is the upper level of a
//! log-structured merge-tree (O'Neil et al., 1996) whose lower level is one B+ tree.
//!
//! Only the row table uses the memtable. `range` scans it, and `writer` writes and merges it.
//!
//! # Layout
//!
//! `recent`: `band:2 | number:8` -> sealed record. A band is a range of adjacent shards, and record
//! numbers increase.
//!
//! # Invariants
//!
//! * K6: a row's last record determines its content. A row without a record is read from `rows`.
//!
//! # Limits
//!
//! Merging starts at no more than [`RECENT_BYTES_MAX`](writer::RECENT_BYTES_MAX) of records,
//! and earlier if the map exceeds its [`Limits`](super::table::Limits).
//! A row above [`BUFFERED_BYTES_MAX`] is not buffered, but the pointer to its blob is.

mod map;
mod range;
mod record;
#[cfg(test)]
mod tests;
mod writer;

use disk::Fault;
use disk::fault::OrFault;
use heed::MdbError;

use crate::format::seal;
use crate::format::tables::{Table, Tables};
use crate::overlay::RoTxn;
use map::Map;
pub(crate) use map::RowKey;
pub(crate) use range::{EndCheck, FoundRow, Rows};
use record::Band;
pub(crate) use record::decode as decode_record;
use writer::Writer;
pub(crate) use writer::is_long;

/// The longest stored row that is buffered. LMDB puts two of these on a page.
const BUFFERED_BYTES_MAX: usize = 1 << 10;

/// Where a lookup found a row. A change of that row takes this instead of searching again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The row is in `rows`.
    Placed,
    /// The row is in the record with this number.
    Buffered(u64),
}

/// The buffered rows, as of one transaction.
#[derive(Default)]
pub(crate) struct Memtable {
    buffered: Map,
    writer: Writer,
}

impl Memtable {
    /// Rebuilds the map from the records in `recent`.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let mut memtable = Self::default();
        for record in tables.recent.iter(txn).or_fault("read recent rows", tables.path())? {
            let (key, value) = record.or_fault("read recent rows", tables.path())?;
            let broken = || seal::broken(key, tables.path());
            let (band, number) = record::parse(key).ok_or_else(broken)?;
            let record = seal::open(key, value).and_then(record::decode);
            let here = record.filter(|(row_key, _)| Band::for_row(row_key) == band);
            match here.ok_or_else(broken)? {
                (row_key, []) => memtable.buffered.remove(row_key),
                (row_key, _) => memtable.buffered.insert(row_key, number),
            }
            memtable.writer.register(band, number);
        }
        Ok(memtable)
    }

    /// Returns a read-only copy. The map is persistent, so this takes constant time.
    pub(crate) fn frozen(&self) -> Self {
        Self { buffered: self.buffered.clone(), writer: Writer::default() }
    }

    /// Whether a record has replaced whatever `rows` holds under this key.
    pub(crate) fn is_buffered(&self, row_key: &[u8]) -> bool {
        self.buffered.get(row_key).is_some()
    }

    /// Returns the row or pointer under `row_key`, from `recent` or `rows` (K6), and its place.
    pub(crate) fn get<'t>(
        &self,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        row_key: &[u8],
    ) -> heed::Result<Option<(&'t [u8], Place)>> {
        let Some(number) = self.buffered.get(row_key) else {
            return Ok(tables.rows.get(txn, row_key)?.map(|row| (row, Place::Placed)));
        };
        Ok(Some((recorded(tables.recent, txn, (row_key, number))?, Place::Buffered(number))))
    }
}

/// Reads the row from a record. The record must exist, because the memtable matches `txn`.
fn recorded<'t>(
    recent: Table,
    txn: &'t RoTxn<'_>,
    (row_key, number): (&[u8], u64),
) -> heed::Result<&'t [u8]> {
    let key = Band::for_row(row_key).key(number);
    let body = recent.get(txn, &key)?.and_then(|value| seal::open(&key, value));
    let (_, row) = body.and_then(record::decode).ok_or(MdbError::Corrupted)?;
    Ok(row)
}
