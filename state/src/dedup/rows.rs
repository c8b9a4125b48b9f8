//! The stored dedup rows of one request class: a queue in which every byte has an address.
//!
//! Only some rows have a mark in memory. The others are found by stepping from the mark before.

use std::collections::VecDeque;
use std::ops::Bound;

use api::RequestClass;
use disk::Fault;
use disk::fault::OrFault;
use failpoints::bounds::or_tiny;

use super::row::{malformed, missing, parse_key, row_key};
use crate::format::seal;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};

/// A row then costs a fifth of a byte of memory, and a retry some microseconds.
const ROWS_PER_MARK: u64 = 128;

const READ: &str = "read dedup rows";

/// A byte offset among all rows that the class has had since it was loaded.
pub(super) type Address = u64;

/// A row's key and address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) time_ms: u64,
    index: u64,
    pub(super) start: Address,
}

/// A stored row whose seal was checked.
#[derive(Clone, Copy)]
pub(super) struct OpenRow<'t> {
    pub(super) key: &'t [u8],
    pub(super) mark: Mark,
    pub(super) end: Address,
    pub(super) body: &'t [u8],
}

/// The rows of one class, oldest first.
pub(super) struct Rows {
    class: RequestClass,
    /// The first mark is always that of the oldest row.
    marks: VecDeque<Mark>,
    pushed: u64,
    /// The address of the next row.
    pub(super) end: Address,
}

impl Rows {
    pub(super) fn load(
        class: RequestClass,
        tables: &Tables,
        txn: &RoTxn<'_>,
    ) -> Result<Self, Fault> {
        let path = tables.path();
        let mut rows = Self { class, marks: VecDeque::new(), pushed: 0, end: 0 };
        for row in tables.dedup.prefix_iter(txn, &[class.tag()]).or_fault(READ, path)? {
            let (key, value) = row.or_fault(READ, path)?;
            rows.note(mark(key, rows.end, tables)?, value.len());
        }
        Ok(rows)
    }

    pub(super) fn oldest(&self) -> Option<Mark> {
        self.marks.front().copied()
    }

    /// The address of the oldest row. Everything before it is deleted.
    pub(super) fn start(&self) -> Address {
        self.oldest().map_or(self.end, |oldest| oldest.start)
    }

    /// Reads all rows.
    pub(super) fn iter<'t>(
        &self,
        tables: &'t Tables,
        txn: &'t RoTxn<'_>,
    ) -> Result<impl Iterator<Item = Result<OpenRow<'t>, Fault>> + use<'t>, Fault> {
        let mut start = self.start();
        let rows = tables.dedup.prefix_iter(txn, &[self.class.tag()]);
        Ok(rows.or_fault(READ, tables.path())?.map(move |row| {
            let (key, value) = row.or_fault(READ, tables.path())?;
            open(key, value, start, tables).inspect(|row| start = row.end)
        }))
    }

    /// Reads the row that has this address.
    pub(super) fn get<'t>(
        &self,
        address: Address,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
    ) -> Result<OpenRow<'t>, Fault> {
        let path = tables.path();
        let reached = self.marks.partition_point(|mark| mark.start <= address);
        let mark = self.marks.range(..reached).next_back().expect("the row is not deleted");
        let from = row_key(self.class, mark.time_ms, mark.index);
        let past = [self.class.tag() + 1];

        let mut start = mark.start;
        let bounds = (Bound::Included(&from[..]), Bound::Excluded(&past[..]));
        for row in tables.dedup.range(txn, &bounds).or_fault(READ, path)? {
            let (key, value) = row.or_fault(READ, path)?;
            if start == mark.start && key != from {
                break;
            }
            if address < start + value.len() as u64 {
                return open(key, value, start, tables);
            }
            start += value.len() as u64;
        }
        Err(missing(&from, path))
    }

    /// Stores the row of the entry at this time and index, and returns its size.
    pub(super) fn push(
        &mut self,
        (time_ms, index): (u64, u64),
        body: Vec<u8>,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<usize, Fault> {
        let last = self.marks.back().map(|last| (last.time_ms, last.index));
        assert!(Some((time_ms, index)) > last, "the dedup row of entry {index} precedes {last:?}");

        let key = row_key(self.class, time_ms, index);
        let value = seal::seal(&key, body);
        tables.dedup.put(txn, &key, &value).or_fault("write dedup row", tables.path())?;
        self.note(Mark { time_ms, index, start: self.end }, value.len());
        Ok(value.len())
    }

    /// Deletes the oldest row, which ends at `end`.
    pub(super) fn pop(
        &mut self,
        end: Address,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
    ) -> Result<(), Fault> {
        let path = tables.path();
        let oldest = self.marks.pop_front().expect("the row was just read");
        let key = row_key(self.class, oldest.time_ms, oldest.index);
        tables.dedup.delete(txn, &key).or_fault("delete dedup row", path)?;

        if end < self.start() {
            let next = tables.dedup.get_greater_than(txn, &key).or_fault(READ, path)?;
            let (next, _) = next.ok_or_else(|| missing(&key, path))?;
            self.marks.push_front(mark(next, end, tables)?);
        }
        Ok(())
    }

    fn note(&mut self, mark: Mark, bytes: usize) {
        if self.marks.is_empty() || self.pushed.is_multiple_of(or_tiny(ROWS_PER_MARK, 3)) {
            self.marks.push_back(mark);
        }
        self.pushed += 1;
        self.end += bytes as u64;
    }
}

fn mark(key: &[u8], start: Address, tables: &Tables) -> Result<Mark, Fault> {
    let (time_ms, index) = parse_key(key).map_err(|error| malformed(key, &error, tables.path()))?;
    Ok(Mark { time_ms, index, start })
}

fn open<'t>(
    key: &'t [u8],
    value: &'t [u8],
    start: Address,
    tables: &Tables,
) -> Result<OpenRow<'t>, Fault> {
    let body = seal::open(key, value).ok_or_else(|| seal::broken(key, tables.path()))?;
    Ok(OpenRow { key, mark: mark(key, start, tables)?, end: start + value.len() as u64, body })
}
