//! Buffers changed rows, and merges them into the table `rows` in key order.
//!
//! LMDB writes whole pages. With millions of rows, each put of a hundred bytes would write a page
//! of 4 KiB of its own. So a checkpoint appends such a row as a record to the table `recent`, and
//! a map in memory points from its key to that record. When `recent` has grown, rows are merged
//! into `rows`, neighbours together, and their records are deleted. This is the upper level of a
//! log-structured merge-tree (O'Neil et al., 1996) whose lower level is one B+ tree.
//!
//! The memtable lies below the layers, and changes only together with an LMDB transaction.
//! `range` scans it, `writer` decides which rows it takes, and `merge` empties it.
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
//! Merging starts at no more than [`RECENT_BYTES_MAX`](merge::RECENT_BYTES_MAX) of records, and
//! earlier if the map exceeds its share of the memory.
//! A row above [`BUFFERED_BYTES_MAX`] is not buffered, but the pointer to its blob is.

mod map;
mod merge;
mod range;
mod record;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;
use std::ops::Bound;

use heed::MdbError;

use super::base::damage_at;
use super::{Database, Pair, RoTxn, Table, seal};
use map::Map;
use merge::MergeProgress;
pub(super) use range::BufferedRange;
use record::Band;
pub(crate) use record::decode as decode_record;

/// The longest stored row that is buffered. LMDB puts two of these on a page.
pub(crate) const BUFFERED_BYTES_MAX: usize = 1 << 10;

/// The buffered rows, as of one LMDB transaction. A clone does not copy the map.
#[derive(Clone)]
pub(crate) struct Memtable {
    rows: Database,
    recent: Database,
    buffered: Map,
    /// The bands that have records, each with the number of its last record.
    bands: BTreeMap<Band, u64>,
    /// The number of the next record.
    next: u64,
    progress: MergeProgress,
    /// The number of rows that the open transaction has changed.
    changed: usize,
    /// The bytes of the records that it has written, plus one for each row that it has deleted.
    recorded_bytes: usize,
}

impl Memtable {
    /// Returns a memtable that ignores the existing records.
    pub(crate) fn empty(rows: Table, recent: Table) -> Self {
        Self {
            rows: rows.database,
            recent: recent.database,
            buffered: Map::default(),
            bands: BTreeMap::new(),
            next: 0,
            progress: MergeProgress::default(),
            changed: 0,
            recorded_bytes: 0,
        }
    }

    /// Rebuilds the map from the records in `recent`.
    pub(crate) fn load(rows: Table, recent: Table, txn: &RoTxn<'_>) -> heed::Result<Self> {
        let mut memtable = Self::empty(rows, recent);
        for record in recent.iter(txn)? {
            let (key, value) = record?;
            let broken = || damage_at(key);
            let (band, number) = record::parse(key).ok_or_else(broken)?;
            let record = seal::open(key, value).and_then(record::decode);
            let here = record.filter(|(row_key, _)| Band::for_row(row_key) == band);
            match here.ok_or_else(broken)? {
                (row_key, []) => {
                    memtable.buffered.remove(row_key);
                }
                (row_key, _) => memtable.buffered.insert(row_key, number),
            }

            memtable.next = memtable.next.max(number + 1);
            memtable.bands.insert(band, number);
        }
        Ok(memtable)
    }

    /// Whether a record has replaced whatever `rows` holds under this key.
    pub(crate) fn is_buffered(&self, row_key: &[u8]) -> bool {
        self.buffered.get(row_key).is_some()
    }

    /// Iterates over the buffered keys with their rows or pointers. Reads only `recent`.
    pub(crate) fn buffered_rows<'t>(
        &'t self,
        txn: &'t heed::RoTxn<'_>,
    ) -> impl Iterator<Item = heed::Result<Pair<'t>>> {
        let all = self.buffered.range((Bound::Unbounded, Bound::Unbounded));
        all.map(|(row_key, number)| Ok((&row_key[..], self.recorded(txn, row_key, *number)?)))
    }

    /// Returns the row or pointer under `row_key`, from `recent` or `rows` (K6).
    pub(super) fn get<'t>(
        &self,
        txn: &'t heed::RoTxn<'_>,
        row_key: &[u8],
    ) -> heed::Result<Option<&'t [u8]>> {
        match self.buffered.get(row_key) {
            Some(number) => self.recorded(txn, row_key, number).map(Some),
            None => self.rows.get(txn, row_key),
        }
    }

    /// Reads the row from a record. The record must exist, because the memtable matches `txn`.
    fn recorded<'t>(
        &self,
        txn: &'t heed::RoTxn<'_>,
        row_key: &[u8],
        number: u64,
    ) -> heed::Result<&'t [u8]> {
        let key = Band::for_row(row_key).key(number);
        let body = self.recent.get(txn, &key)?.and_then(|value| seal::open(&key, value));
        let (_, row) = body.and_then(record::decode).ok_or(MdbError::Corrupted)?;
        Ok(row)
    }
}
