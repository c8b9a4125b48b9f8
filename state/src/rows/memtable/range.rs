//! Iterates over the rows of a range in key order, wherever they are stored.

use std::collections::VecDeque;
use std::iter::Peekable;

use disk::{Prefetch, ReadAhead};

use super::map::Entries;
use super::{Memtable, recorded};
use crate::format::blob::{self, Pointer};
use crate::format::key::KeyBounds;
use crate::format::tables::{Table, Tables};
use crate::overlay::{Range, RoTxn};

/// How many rows are requested from the disk together.
const PREFETCHED_ROWS: usize = 64;

/// Looks for damage at the end of a range.
pub(crate) type EndCheck<'t> = Box<dyn FnOnce() -> heed::Result<()> + 't>;

/// A merging iterator over `recent` and `rows`, which yields keys and encoded rows.
pub(crate) struct Rows<'t> {
    placed: Peekable<Range<'t>>,
    buffered: Peekable<Entries<'t>>,
    read_ahead: ReadAhead,
    prefetch: Prefetch,
    /// The next rows, whose pages the kernel is loading.
    prefetched: VecDeque<heed::Result<FoundRow<'t>>>,
    /// Runs once `placed` has ended.
    end_check: Option<EndCheck<'t>>,
    recent: Table,
    meta: Table,
    txn: &'t RoTxn<'t>,
}

/// An encoded row, which is not verified yet.
pub(crate) struct FoundRow<'t> {
    pub(crate) row_key: &'t [u8],
    pub(crate) stored: &'t [u8],
    pub(crate) blob: Option<Pointer>,
}

/// Where [`Rows`] has found a key.
enum Origin<'t> {
    /// In `rows`, with these bytes.
    Placed(&'t [u8]),
    /// In the record of `recent` with this number.
    Buffered(u64),
}

impl Memtable {
    /// Iterates in order over the stored rows with keys in `bounds`, from `recent` and `rows` (K6).
    pub(crate) fn range<'t>(
        &'t self,
        tables: &Tables,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Rows<'t>> {
        Ok(Rows {
            placed: tables.rows.range(txn, bounds)?.peekable(),
            buffered: self.buffered.range(*bounds).peekable(),
            read_ahead: ReadAhead::default(),
            prefetch: Prefetch::default(),
            prefetched: VecDeque::new(),
            end_check: None,
            recent: tables.recent,
            meta: tables.meta,
            txn,
        })
    }
}

impl<'t> Rows<'t> {
    pub(crate) fn with_end_check(self, end_check: Option<EndCheck<'t>>) -> Self {
        Self { end_check, ..self }
    }

    /// Iterates over the keys alone, which reads rows only at the ends of the range.
    pub(crate) fn keys(mut self) -> impl Iterator<Item = heed::Result<&'t [u8]>> {
        debug_assert!(self.prefetched.is_empty(), "the scan has not started");
        std::iter::from_fn(move || Some(self.advance()?.map(|(row_key, _)| row_key)))
    }

    /// Iterates over the rows, with the pointers of those that are blobs.
    pub(crate) fn with_blobs(mut self) -> impl Iterator<Item = heed::Result<FoundRow<'t>>> {
        std::iter::from_fn(move || self.next_row())
    }

    fn next_row(&mut self) -> Option<heed::Result<FoundRow<'t>>> {
        if let Some(found) = self.prefetched.pop_front() {
            return Some(found);
        }
        let found = self.find()?;
        if found.as_ref().is_ok_and(|found| self.prefetch.is_due(found.stored)) {
            self.prefetched = std::iter::from_fn(|| self.find()).take(PREFETCHED_ROWS).collect();
            self.prefetched.iter().flatten().for_each(|next| self.prefetch.load(next.stored));
        }
        Some(found)
    }

    /// Looks up the next row. Does not read the pages that a long row has to itself.
    fn find(&mut self) -> Option<heed::Result<FoundRow<'t>>> {
        if let Some(Ok((_, row))) = self.placed.peek() {
            self.read_ahead.visit(row);
        }
        Some(self.advance()?.and_then(|(row_key, origin)| {
            let stored = match origin {
                Origin::Placed(stored) => stored,
                Origin::Buffered(number) => recorded(self.recent, self.txn, (row_key, number))?,
            };
            let blob = Pointer::parse(stored);
            Ok(FoundRow { row_key, stored: blob::resolve(self.meta, self.txn, stored)?, blob })
        }))
    }

    fn advance(&mut self) -> Option<heed::Result<(&'t [u8], Origin<'t>)>> {
        let buffered = self.buffered.peek().map(|(row_key, _)| &row_key[..]);
        match (self.placed.peek(), buffered) {
            (Some(Ok((placed, _))), Some(buffered)) if *placed == buffered => {
                let _older = self.placed.next();
            }
            (Some(Ok((placed, _))), Some(buffered)) if *placed > buffered => {}
            (Some(_), _) => {
                let placed = self.placed.next()?;
                return Some(placed.map(|(row_key, row)| (row_key, Origin::Placed(row))));
            }
            (None, _) => {
                if let Some(Err(damage)) = self.end_check.take().map(|check| check()) {
                    return Some(Err(damage));
                }
            }
        }

        let (row_key, number) = self.buffered.next()?;
        Some(Ok((&row_key[..], Origin::Buffered(*number))))
    }
}

impl<'t> Iterator for Rows<'t> {
    type Item = heed::Result<(&'t [u8], &'t [u8])>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_row()?.map(|found| (found.row_key, found.stored)))
    }
}
