//! Lists an ordered collection by common prefixes, and lists its locks.

use std::collections::{BTreeMap, BTreeSet};

use api::RowKind;
use api::limits::{LOCK_WAITERS_LISTED, RANGE_BYTES_MAX};
use api::listing::{Delimiter, Projection};
use api::query::{Lock, LockFilter, LockPage};
use api::row::{self, KeyRange, LeaseId};
use api::txn::RangeRead;
use bytes::Bytes;
use disk::Fault;

use super::history::past::Point;
use super::partition::PartitionReader;
use crate::row::Row;

impl<'t> PartitionReader<'t> {
    /// Reads a page at `point` with one row for each common prefix, and returns whether more
    /// follow.
    pub(crate) fn delimited_page_at(
        self,
        (read, delimiter): (&RangeRead, &Delimiter),
        point: Point,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<(Vec<row::Row>, bool), Fault> {
        let projection =
            Projection { keys_only: read.keys_only, delimiter: Some(delimiter.clone()) };
        let (mut rows, mut bytes, mut more) = (Vec::new(), 0, false);
        self.visit_delimited(read.range.clone(), &projection, point, |key, row| {
            more = rows.len() >= read.limit as usize || bytes >= RANGE_BYTES_MAX;
            if !more {
                let row = if projection.has_value(key) { row } else { Row { value: &[], ..row } };
                bytes += key.len() + row.value.len();
                rows.push(row.to_api(key, now_ms));
            }
            !more
        })?;
        Ok((rows, more))
    }

    /// Like [`Self::visit_at`], but seeks past each common prefix after its first row.
    fn visit_delimited(
        self,
        mut range: KeyRange,
        projection: &Projection,
        point: Point,
        mut visit: impl FnMut(&[u8], Row<'t>) -> bool,
    ) -> Result<(), Fault> {
        while !range.is_empty() {
            let mut rest = None;
            self.visit_at(&range, point, |key, row| {
                let goes_on = visit(key, row);
                if goes_on && projection.common_prefix(key).is_some() {
                    rest = Some(projection.after(range.clone(), key));
                }
                goes_on && rest.is_none()
            })?;
            let Some(rest) = rest else { break };
            range = rest;
        }
        Ok(())
    }

    /// Lists a page of the locks that have a contender with a lease.
    pub(crate) fn list_locks(
        self,
        filter: &LockFilter,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<LockPage, Fault> {
        let (mut page, mut bytes) = (LockPage::default(), 0);
        for name in self.lock_names(filter)? {
            page.more = page.locks.len() >= filter.limit as usize || bytes >= RANGE_BYTES_MAX;
            if page.more {
                break;
            }
            let Some(lock) = self.describe_lock(name, now_ms)? else { continue };
            bytes += lock.queue.iter().chain([&lock.holder]).map(|it| it.key.len()).sum::<usize>();
            page.locks.push(lock);
        }
        Ok(page)
    }

    /// Returns the first names that pass the filter, one more than its limit. Nothing records that
    /// a row is part of a lock, so this reads the keys of all rows that have a lease.
    fn lock_names(self, filter: &LockFilter) -> Result<BTreeSet<&'t [u8]>, Fault> {
        let mut names = BTreeSet::new();
        for binding in self.range(RowKind::LeaseKey, &[], None)? {
            let (lease, key) = self.split_number(binding?.0)?;
            let Some(queue) = queue_of(key, lease) else { continue };
            let name = queue.strip_suffix(b"/").unwrap_or_default();
            let is_readable = || filter.readable.iter().any(|prefix| queue.starts_with(prefix));
            if !name.is_empty() && filter.names.contains(name) && is_readable() {
                names.insert(name);
                if names.len() > filter.limit as usize + 1 {
                    names.pop_last();
                }
            }
        }
        Ok(names)
    }

    /// Reads a lock's queue: the rows directly below its name, in the order of their creation.
    fn describe_lock(self, name: &[u8], now_ms: &dyn Fn() -> u64) -> Result<Option<Lock>, Fault> {
        let prefix = Bytes::from([name, b"/"].concat());
        let delimiter = Delimiter::below(&prefix, Bytes::from_static(b"/"));
        let projection = Projection { keys_only: true, delimiter };
        let (mut first, mut contenders) = (BTreeMap::new(), 0);
        self.visit_delimited(KeyRange::prefix(prefix), &projection, None, |key, row| {
            if projection.common_prefix(key).is_none() {
                let row = Row { value: &[], ..row }.to_api(key, now_ms);
                first.insert((row.lineage.map(|it| it.created), row.key.clone()), row);
                contenders += 1;
                if first.len() > LOCK_WAITERS_LISTED + 1 {
                    first.pop_last();
                }
            }
            true
        })?;
        let Some((_, holder)) = first.pop_first() else { return Ok(None) };
        let (name, queue) = (Bytes::copy_from_slice(name), first.into_values().collect());
        Ok(Some(Lock { name, holder, queue, waiting: contenders - 1 }))
    }
}

/// If `key` ends with a slash and its own lease in hex, returns it up to and including that slash.
/// etcd's clients leave out the leading zeros.
fn queue_of(key: &[u8], lease: u64) -> Option<&[u8]> {
    let (queue, id) = key.split_at_checked(key.iter().rposition(|byte| *byte == b'/')? + 1)?;
    (str::from_utf8(id).ok()?.parse::<LeaseId>().ok()?.get() == lease).then_some(queue)
}
