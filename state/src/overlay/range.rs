//! Reads one table through its layers.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

use super::base::{BaseRange, reaches};
use super::layer::{Changes, Tombstone};
use super::memtable::BufferedRange;
use super::{Database, Key, Memtable, Pair};

/// One table in a base, and in the layers that have changed it.
#[derive(Clone, Copy)]
pub(super) struct Levels<'t> {
    pub(super) base: &'t heed::RoTxn<'t>,
    pub(super) database: Database,
    pub(super) memtable: Option<&'t Memtable>,
    /// Whether ranges may leave out the values of buffered rows.
    pub(super) skips_values: bool,
    pub(super) frozen: Option<&'t Changes>,
    pub(super) active: Option<&'t Changes>,
}

impl<'t> Levels<'t> {
    /// Splits off the highest layer.
    fn split(mut self) -> Option<(&'t Changes, Self)> {
        let top = self.active.take().or_else(|| self.frozen.take())?;
        Some((top, self))
    }

    pub(super) fn get(self, key: &[u8]) -> heed::Result<Option<&'t [u8]>> {
        for changes in [self.active, self.frozen].into_iter().flatten() {
            if let Some(value) = changes.puts.get(key) {
                return Ok(Some(value));
            }
            if changes.tombstone_at(key).is_some() {
                return Ok(None);
            }
        }
        match self.memtable {
            Some(memtable) => memtable.get(self.base, key),
            None => self.database.get(self.base, key),
        }
    }

    /// Whether a layer or the memtable has replaced or deleted LMDB's `key`.
    pub(super) fn has_changed(self, key: &[u8]) -> bool {
        let mut layers = [self.active, self.frozen].into_iter().flatten();
        layers.any(|changes| changes.puts.get(key).is_some() || changes.tombstone_at(key).is_some())
            || self.memtable.is_some_and(|memtable| memtable.is_buffered(key))
    }

    /// Returns the last pair before `end`, or the last of all.
    pub(super) fn last_before(self, end: Option<&[u8]>) -> heed::Result<Option<Pair<'t>>> {
        assert!(self.memtable.is_none(), "rows are read only forwards");
        let Some((top, lower)) = self.split() else {
            return match end {
                Some(end) => self.database.get_lower_than(self.base, end),
                None => self.database.last(self.base),
            };
        };

        let mut below = lower.last_before(end)?;
        while let Some(tombstone) = below.and_then(|(key, _)| top.tombstone_at(key)) {
            below = lower.last_before(Some(tombstone.start))?;
        }

        let bounds = (Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded));
        let put = top.puts.ordered().range::<_, [u8]>(bounds).next_back().map(pair);
        // Of equal keys, the later one wins.
        Ok(below.into_iter().chain(put).max_by_key(|(key, _)| *key))
    }

    /// Counts the pairs, with one lookup for each change in the layers.
    pub(super) fn len(self) -> heed::Result<u64> {
        assert!(self.memtable.is_none(), "rows have their own counts");
        let Some((top, lower)) = self.split() else { return self.database.len(self.base) };
        let mut count = lower.len()?;
        for tombstone in top.tombstones() {
            for hidden in lower.range(&tombstone.bounds())? {
                hidden?;
                count -= 1;
            }
        }
        for key in top.puts.ordered().keys() {
            count += u64::from(top.tombstone_at(key).is_some() || lower.get(key)?.is_none());
        }
        Ok(count)
    }

    pub(super) fn range(self, bounds: &impl RangeBounds<[u8]>) -> heed::Result<Range<'t>> {
        let start = bounds.start_bound();
        let end = bounds.end_bound();
        let Some((top, lower)) = self.split() else {
            let Some(memtable) = self.memtable else {
                return BaseRange::new(self.database, self.base, start, end).map(Range::Base);
            };
            let range = BufferedRange::new(memtable, self.base, (start, end), self.skips_values)?;
            return Ok(Range::Buffered(Box::new(range)));
        };

        let first = match start {
            Bound::Included(key) | Bound::Excluded(key) => key,
            Bound::Unbounded => &[],
        };
        let mut merge = Merge {
            top,
            lower,
            end: end.map(Key::from),
            puts: top.puts.ordered().range::<_, [u8]>((start, Bound::Unbounded)),
            next_put: None,
            below: Some(lower.range(&(start, end))?),
            next_below: None,
            tombstone: top.tombstone_from(first),
        };
        merge.advance_puts();
        // Most scans of a large table meet no change.
        if merge.next_put.is_none()
            && !merge.tombstone.is_some_and(|tombstone| reaches(&merge.end, tombstone.start))
            && let Some(below) = merge.below
        {
            return Ok(below);
        }
        Ok(Range::Merged(Box::new(merge)))
    }
}

/// Iterates over the pairs of a table in key order.
pub(crate) enum Range<'t> {
    Base(BaseRange<'t>),
    Buffered(Box<BufferedRange<'t>>),
    Merged(Box<Merge<'t>>),
}

impl Range<'_> {
    /// Lets the remaining pairs have empty values wherever that is faster.
    pub(crate) fn skip_values(&mut self) {
        match self {
            Self::Base(_) => {}
            Self::Buffered(range) => range.skips_values = true,
            Self::Merged(merge) => {
                merge.lower.skips_values = true;
                merge.below.iter_mut().for_each(Self::skip_values);
            }
        }
    }

    /// Whether the last pair and all that remain come from memory.
    pub(crate) fn has_left_lmdb(&self) -> bool {
        match self {
            Self::Base(range) => range.has_ended(),
            Self::Buffered(range) => range.placed.has_ended(),
            Self::Merged(merge) => merge.below.as_ref().is_none_or(Self::has_left_lmdb),
        }
    }
}

/// Merges one layer with the levels below it.
pub(crate) struct Merge<'t> {
    top: &'t Changes,
    lower: Levels<'t>,
    end: Bound<Key>,
    puts: RangedIter<'t, Key, Arc<[u8]>, DefaultSharedPtr>,
    next_put: Option<Pair<'t>>,
    /// `None` once the lower levels have no more pairs.
    below: Option<Range<'t>>,
    /// A visible pair of the lower levels that follows `next_put`.
    next_below: Option<Pair<'t>>,
    /// The first tombstone that `below` has not passed.
    tombstone: Option<Tombstone<'t>>,
}

impl<'t> Iterator for Range<'t> {
    type Item = heed::Result<Pair<'t>>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Base(range) => range.next_pair().transpose(),
            Self::Buffered(range) => range.next_pair().transpose(),
            Self::Merged(merge) => merge.next_pair().transpose(),
        }
    }
}

impl<'t> Merge<'t> {
    fn next_pair(&mut self) -> heed::Result<Option<Pair<'t>>> {
        let below = match self.next_below.take() {
            Some(below) => Some(below),
            None => self.read_below()?,
        };
        let Some(put) = self.next_put else { return Ok(below) };
        if below.is_some_and(|(key, _)| key < put.0) {
            return Ok(below);
        }

        self.next_below = below.filter(|(key, _)| *key != put.0);
        self.advance_puts();
        Ok(Some(put))
    }

    fn advance_puts(&mut self) {
        self.next_put = self.puts.next().map(pair).filter(|(key, _)| reaches(&self.end, key));
    }

    /// Returns the next pair of the lower levels that no tombstone covers.
    fn read_below(&mut self) -> heed::Result<Option<Pair<'t>>> {
        while let Some((key, value)) = self.below.as_mut().and_then(Range::next).transpose()? {
            if self.tombstone.is_some_and(|tombstone| tombstone.is_before(key)) {
                self.tombstone = self.top.tombstone_from(key);
            }
            let Some(covering) = self.tombstone.filter(|tombstone| tombstone.start <= key) else {
                return Ok(Some((key, value)));
            };
            let Some(next) = covering.end else { break };
            self.below = Some(self.lower.range(&(Bound::Included(next), self.end_bound()))?);
        }
        self.below = None;
        Ok(None)
    }

    fn end_bound(&self) -> Bound<&[u8]> {
        self.end.as_ref().map(|end| &**end)
    }
}

fn pair<'t>((key, value): (&'t Key, &'t Arc<[u8]>)) -> Pair<'t> {
    (key, value)
}
