//! Iterates over the rows of a range in key order, and looks up their blobs.

use std::collections::VecDeque;

use disk::Prefetch;

use super::table::INLINE_BYTES_MAX;
use crate::format::blob::{self, Pointer};
use crate::format::key::KeyBounds;
use crate::format::tables::Tables;
use crate::overlay::{Pair, Range, RoTxn};

/// How many rows are requested from the disk together.
pub(crate) const PREFETCHED_ROWS: usize = 64;

/// Looks for damage at the end of a range.
pub(crate) type EndCheck<'t> = Box<dyn FnOnce() -> heed::Result<()> + 't>;

/// An iterator that yields keys and encoded rows.
pub(crate) struct Rows<'t> {
    pairs: Range<'t>,
    prefetch: Prefetch,
    /// The next rows, whose pages the kernel is loading.
    prefetched: VecDeque<heed::Result<FoundRow<'t>>>,
    /// Runs once LMDB has no more rows, although some may follow in memory.
    end_check: Option<EndCheck<'t>>,
    tables: &'t Tables,
    txn: &'t RoTxn<'t>,
}

/// An encoded row, which is not verified yet.
pub(crate) struct FoundRow<'t> {
    pub(crate) row_key: &'t [u8],
    pub(crate) stored: &'t [u8],
    pub(crate) blob: Option<Pointer>,
}

impl<'t> Rows<'t> {
    /// Iterates in order over the stored rows with keys in `bounds`.
    pub(super) fn new(
        tables: &'t Tables,
        txn: &'t RoTxn<'_>,
        bounds: &KeyBounds<'_>,
    ) -> heed::Result<Self> {
        Ok(Self {
            pairs: tables.rows.range(txn, bounds)?,
            prefetch: Prefetch::default(),
            prefetched: VecDeque::new(),
            end_check: None,
            tables,
            txn,
        })
    }

    pub(super) fn with_end_check(self, end_check: Option<EndCheck<'t>>) -> Self {
        Self { end_check, ..self }
    }

    /// Iterates over the keys alone, which reads rows only at the ends of the range.
    pub(crate) fn keys(mut self) -> impl Iterator<Item = heed::Result<&'t [u8]>> {
        self.pairs.skip_values();
        self.pairs().map(|found| found.map(|(row_key, _)| row_key))
    }

    /// Iterates over what is stored under the keys, and does not look up blobs.
    pub(crate) fn pairs(mut self) -> impl Iterator<Item = heed::Result<Pair<'t>>> {
        debug_assert!(self.prefetched.is_empty(), "the scan has not started");
        std::iter::from_fn(move || self.advance())
    }

    /// Iterates over the rows, with the pointers of those that are blobs.
    pub(crate) fn with_blobs(mut self) -> impl Iterator<Item = heed::Result<FoundRow<'t>>> {
        std::iter::from_fn(move || self.next_row())
    }

    fn next_row(&mut self) -> Option<heed::Result<FoundRow<'t>>> {
        if let Some(found) = self.prefetched.pop_front() {
            return Some(found);
        }
        let found = self.advance()?.and_then(|pair| resolve(self.tables, self.txn, pair));
        let is_scattered = |found: &FoundRow<'_>| found.stored.len() > INLINE_BYTES_MAX;
        if found.as_ref().is_ok_and(is_scattered) && self.prefetch.is_due() {
            let pairs = std::iter::from_fn(|| self.advance()).take(PREFETCHED_ROWS).collect();
            self.prefetched = prefetch(self.tables, self.txn, pairs);
        }
        Some(found)
    }

    fn advance(&mut self) -> Option<heed::Result<Pair<'t>>> {
        let pair = self.pairs.next();
        let end_check = self.end_check.take_if(|_| self.pairs.has_left_lmdb());
        match end_check.map(|check| check()) {
            Some(Err(damage)) => Some(Err(damage)),
            _ => pair,
        }
    }
}

impl<'t> Iterator for Rows<'t> {
    type Item = heed::Result<Pair<'t>>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_row()?.map(|found| (found.row_key, found.stored)))
    }
}

/// Looks up the rows of these pairs from `rows`, and has the disk load them in parallel.
pub(crate) fn prefetch<'t>(
    tables: &Tables,
    txn: &'t RoTxn<'_>,
    pairs: Vec<heed::Result<Pair<'t>>>,
) -> VecDeque<heed::Result<FoundRow<'t>>> {
    let stored = pairs.iter().flatten().map(|(_, stored)| *stored);
    let pointers = stored.filter(|stored| Pointer::parse(stored).is_some());
    tables.leaves.load(txn.base(), "meta", pointers.collect());

    let rows: VecDeque<_> = pairs.into_iter().map(|pair| resolve(tables, txn, pair?)).collect();
    Prefetch::load(rows.iter().flatten().map(|row| row.stored));
    rows
}

/// Looks up the row of a pair. Does not read the pages that a long row has to itself.
fn resolve<'t>(
    tables: &Tables,
    txn: &'t RoTxn<'_>,
    (row_key, stored): Pair<'t>,
) -> heed::Result<FoundRow<'t>> {
    let blob = Pointer::parse(stored);
    Ok(FoundRow { row_key, stored: blob::resolve(tables.meta, txn, stored)?, blob })
}
