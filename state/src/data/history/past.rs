//! Reads an ordered collection as it was at an earlier point.
//!
//! A read starts from the key's first undo row at or after that point, or else from its live row.
//! Any changes between the point and that row are chained, so it follows them back. A read of a
//! range merges the live rows with the keys that may have been deleted ([`ChangedKeys`]).

use api::RowKind;
use api::limits::RANGE_BYTES_MAX;
use api::row::{self, KeyRange};
use api::txn::RangeRead;
use api::watch::EventKind;
use disk::Fault;

use super::changed_keys::{CHANGES_PER_KEY, ChangedKeys};
use crate::format::change::{Link, chained_key, keyed_key};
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
        let current = || self.get(RowKind::User, key);
        point.map_or_else(current, |point| self.undo_to(key, point, current))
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
    /// reads the changes since, or else the rows if they are fewer.
    pub(crate) fn count_at(self, range: &KeyRange, point: Point) -> Result<u64, Fault> {
        let count = self.count_user_rows(range)?;
        let Some(since) = self.unless_current(point) else { return Ok(count) };

        if let Some(index) = self.index_since(point) {
            if self.interrupt.is_some_and(|interrupt| !interrupt.allows_row(index.growth_cost())) {
                return Ok(count);
            }
            let after_view = index.growth(range, (self.revision() + 1, 0));
            return Ok(count.saturating_add_signed(after_view - index.growth(range, since)));
        }

        let changes_max = CHANGES_PER_KEY.saturating_mul(count.try_into().unwrap_or(usize::MAX));
        if let Some(growth) = self.logged_growth(range, since, changes_max)? {
            return Ok(count.saturating_add_signed(-growth));
        }

        let mut visited = 0;
        self.visit_at(range, point, |_, _| {
            visited += 1;
            true
        })?;
        Ok(visited)
    }

    /// The keys that were created in `range` from `since` on, less those that were deleted. Returns
    /// `None` if the whole collection has had more than `changes_max` changes.
    fn logged_growth(
        self,
        range: &KeyRange,
        since: (u64, u16),
        changes_max: usize,
    ) -> Result<Option<i64>, Fault> {
        let mut changes = self.changes(&keyed_key(since.0, since.1, b""), None)?.fuse();
        let mut growth = 0;

        for change in changes.by_ref().take(changes_max) {
            let change = change?;
            if change.point() >= since && range.contains(change.key) {
                let exists = self.effect_of(&change)?.kind == EventKind::Put;
                let existed = self.replaced_by(&change)?.is_some();
                growth += i64::from(exists) - i64::from(existed);
            }
        }
        Ok(changes.next().transpose()?.is_none().then_some(growth))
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
            (_, Some(point)) => self.undo_to(key, point, || Ok(current)),
        }
    }

    /// The row at `point` of a key. It asks for the `current` row only if it needs that.
    fn undo_to(
        self,
        key: &[u8],
        point: (u64, u16),
        current: impl FnOnce() -> Result<Option<Row<'t>>, Fault>,
    ) -> Result<Option<Row<'t>>, Fault> {
        let mut undo_rows = self.undo_rows(key, point.0)?;
        let mut next = undo_rows.next().transpose()?;

        // An earlier operation of the point's own revision may have written the key.
        let mut unchanged_below = point.0;
        if next.is_some_and(|undo| undo.point < point) {
            unchanged_below += 1;
            next = undo_rows.next().transpose()?;
        }

        let mut found = next.map_or_else(current, |undo| Ok(undo.previous))?;
        while let Some(row) = found.filter(|row| row.version >= unchanged_below) {
            let change = self.get(RowKind::Change, &chained_key(row.version, key))?;
            let link = change.and_then(|change| Link::split(change.value));
            let (link, _) = link.ok_or_else(|| self.corrupt("HISTORY-1: a row has no change"))?;

            // No iterator counts these lookups.
            let is_interrupted =
                self.interrupt.is_some_and(|interrupt| !interrupt.allows_row(link.replaced.len()));
            if is_interrupted || (row.version, link.operation) < point {
                break;
            }
            found = self.open_replaced(key, link.replaced)?;
        }
        Ok(found)
    }
}
