//! Iterates over the rows of a range in key order, whether they are buffered or not.

use std::iter::Peekable;
use std::ops::Bound;

use disk::ReadAhead;

use super::Memtable;
use super::map::Entries;
use crate::overlay::Pair;
use crate::overlay::base::BaseRange;

/// Merges the memtable with the table `rows`.
pub(crate) struct BufferedRange<'t> {
    memtable: &'t Memtable,
    txn: &'t heed::RoTxn<'t>,
    buffered: Peekable<Entries<'t>>,
    pub(crate) placed: BaseRange<'t>,
    /// A pair of `placed` that follows the last buffered row.
    next_placed: Option<Pair<'t>>,
    read_ahead: ReadAhead,
    /// Whether buffered rows come without their values, which saves a lookup for each.
    pub(crate) skips_values: bool,
}

impl<'t> BufferedRange<'t> {
    pub(crate) fn new(
        memtable: &'t Memtable,
        txn: &'t heed::RoTxn<'t>,
        (start, end): (Bound<&[u8]>, Bound<&[u8]>),
        skips_values: bool,
    ) -> heed::Result<Self> {
        Ok(Self {
            memtable,
            txn,
            buffered: memtable.buffered.range((start, end)).peekable(),
            placed: BaseRange::new(memtable.rows, txn, start, end)?,
            next_placed: None,
            read_ahead: ReadAhead::default(),
            skips_values,
        })
    }

    pub(crate) fn next_pair(&mut self) -> heed::Result<Option<Pair<'t>>> {
        let placed = match self.next_placed.take() {
            Some(placed) => Some(placed),
            None => self.placed.next_pair()?,
        };
        if let Some((_, row)) = placed.filter(|_| !self.skips_values) {
            self.read_ahead.visit(row);
        }

        let comes_first = |row_key: &[u8]| placed.is_none_or(|(placed, _)| row_key <= placed);
        let Some((row_key, number)) = self.buffered.next_if(|(row_key, _)| comes_first(row_key))
        else {
            return Ok(placed);
        };

        self.next_placed = placed.filter(|(placed, _)| **placed != row_key[..]);
        if self.skips_values {
            return Ok(Some((row_key, &[])));
        }
        Ok(Some((row_key, self.memtable.recorded(self.txn, row_key, *number)?)))
    }
}
