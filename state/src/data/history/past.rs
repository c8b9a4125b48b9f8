//! Reads an ordered collection as it was at an earlier point.
//!
//! A key's state at a point is in its first undo row at or after that point. If it has none, the
//! live row has not changed since. A read of a range merges the live rows with the keys that may
//! have been deleted ([`ChangedKeys`]).

use api::limits::RANGE_BYTES_MAX;
use api::row::{self, KeyRange};
use api::txn::RangeRead;
use disk::Fault;

use super::changed_keys::ChangedKeys;
use crate::format::row::Row;
use crate::rows::key_index::PartitionIndex;
use crate::rows::partition::PartitionReader;

/// The instant just before an operation of a revision. `None` stands for now.
pub(crate) type Point = Option<(u64, u16)>;

/// The point at which `revision` is complete.
pub(crate) fn end_of(revision: u64) -> Point {
    Some((revision.saturating_add(1), 0))
}

impl<'t> PartitionReader<'t> {
    /// The row under `key` at `point`.
    pub(crate) fn row_at(self, key: &[u8], point: Point) -> Result<Option<Row<'t>>, Fault> {
        match self.undone(key, point)? {
            Some(previous) => Ok(previous),
            None => self.get(api::RowKind::User, key),
        }
    }

    /// Passes the rows in `range` at `point` to `visit`, in order, until it returns false.
    pub(crate) fn visit_at(
        self,
        range: &KeyRange,
        point: Point,
        mut visit: impl FnMut(&[u8], Row<'t>) -> bool,
    ) -> Result<(), Fault> {
        let point = self.unless_current(point);
        let index = self.index_since(point);
        let changed = point.map(|point| ChangedKeys::since(self, range, point, index.as_ref()));
        let mut changed = changed.transpose()?;
        let mut next_undone =
            |start: &[u8]| changed.as_mut().map_or(Ok(None), |keys| keys.seek(start));

        let mut live_rows = self.user_rows(range)?.fuse();
        let mut live = live_rows.next().transpose()?;
        let mut undone = next_undone(&range.start)?;

        loop {
            let is_first = |key: &mut Vec<u8>| live.is_none_or(|(live_key, _)| **key <= *live_key);
            let goes_on = if let Some(key) = undone.take_if(is_first) {
                let current = live.take_if(|(live_key, _)| **live_key == *key).map(|(_, row)| row);
                undone = next_undone(&[&key[..], &[0]].concat())?;
                self.rewind(&key, current, point)?.is_none_or(|row| visit(&key, row))
            } else if let Some((key, current)) = live.take() {
                self.rewind(key, Some(current), point)?.is_none_or(|row| visit(key, row))
            } else {
                false
            };
            if !goes_on {
                return Ok(());
            }
            if live.is_none() {
                live = live_rows.next().transpose()?;
            }
        }
    }

    /// Counts the rows in `range` at `point`. If that is older than the key index's journal, it
    /// reads the rows that may have changed since.
    pub(crate) fn count_at(self, range: &KeyRange, point: Point) -> Result<u64, Fault> {
        let mut count = self.count_user_rows(range)?;
        let Some(since) = self.unless_current(point) else { return Ok(count) };

        if let Some(index) = self.index_since(point) {
            if self.interrupt.is_some_and(|interrupt| !interrupt.allows_row(index.growth_cost())) {
                return Ok(count);
            }
            let after_view = index.growth(range, (self.revision() + 1, 0));
            return Ok(count.saturating_add_signed(after_view - index.growth(range, since)));
        }

        let mut changed = ChangedKeys::since(self, range, since, None)?;
        let mut start = range.start.to_vec();
        while let Some(key) = changed.seek(&start)? {
            if let Some(previous) = self.undone(&key, point)? {
                let current = self.get(api::RowKind::User, &key)?;
                count = count + u64::from(previous.is_some()) - u64::from(current.is_some());
            }
            start = [&key[..], &[0]].concat();
        }
        Ok(count)
    }

    /// Reads a page at `point`, and returns whether more rows follow.
    pub(crate) fn page_at(
        self,
        read: &RangeRead,
        point: Point,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<(Vec<row::Row>, bool), Fault> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut more = false;
        self.visit_at(&read.range, point, |key, row| {
            more = rows.len() >= read.limit as usize || bytes >= RANGE_BYTES_MAX;
            if !more {
                let row = if read.keys_only { Row { value: &[], ..row } } else { row };
                bytes += key.len() + row.value.len();
                rows.push(row.to_api(key, now_ms));
            }
            !more
        })?;
        Ok((rows, more))
    }

    /// Replaces a point after the last change with now, which needs no history.
    fn unless_current(self, point: Point) -> Point {
        point.filter(|(version, _)| *version <= self.revision())
    }

    fn revision(self) -> u64 {
        self.rows.summary.metadata(self.partition).map_or(0, |metadata| metadata.revision)
    }

    /// The key index, if its journal reaches back to `point`.
    fn index_since(self, point: Point) -> Option<PartitionIndex> {
        self.rows.summary.keys.since(self.partition, point?.0)
    }

    /// The row at `point` of a key whose live row is `current`.
    fn rewind(
        self,
        key: &[u8],
        current: Option<Row<'t>>,
        point: Point,
    ) -> Result<Option<Row<'t>>, Fault> {
        match (&current, point) {
            (_, None) => Ok(current),
            (Some(row), Some((version, _))) if row.version < version => Ok(current),
            _ => Ok(self.undone(key, point)?.unwrap_or(current)),
        }
    }

    /// The key's state at `point`, if it has changed since.
    fn undone(self, key: &[u8], point: Point) -> Result<Option<Option<Row<'t>>>, Fault> {
        let Some(point) = point else { return Ok(None) };
        for undo in self.undo_rows(key, point.0)? {
            let undo = undo?;
            if undo.point >= point {
                return Ok(Some(undo.previous));
            }
        }
        Ok(None)
    }
}
