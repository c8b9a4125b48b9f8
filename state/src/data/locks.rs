//! Lists the locks of an ordered collection.
//!
//! Nothing records that a row is part of a lock, so the names come from one of two scans. A scan of
//! the user rows can stop at the end of the page, but also reads the rows between the locks. A scan
//! of the leases' bindings reads only keys that have a lease, but all of them for every page. Both
//! advance together, and the first to finish ends the search.

use std::collections::{BTreeMap, BTreeSet};

use api::RowKind;
use api::limits::{LOCK_WAITERS_LISTED, RANGE_BYTES_MAX};
use api::listing::{Delimiter, Projection};
use api::query::{Lock, LockFilter, LockPage};
use api::row::{KeyRange, LeaseId};
use bytes::Bytes;
use disk::Fault;

use crate::format::row::Row;
use crate::rows::partition::{Keyed, PartitionReader};

/// About the stored size of a binding. Both scans read a similar number of bytes.
const BINDING_BYTES: usize = 128;

/// A search for the first names that pass a filter, one more than its limit.
struct NameSearch<'t, B> {
    reader: PartitionReader<'t>,
    filter: &'t LockFilter,
    bindings: B,
    names: BTreeSet<&'t [u8]>,
}

impl PartitionReader<'_> {
    /// Lists a page of the locks that have a contender with a lease.
    pub(crate) fn list_locks(
        self,
        filter: &LockFilter,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<LockPage, Fault> {
        let (mut page, mut bytes) = (LockPage::default(), 0);
        let bindings = self.range(RowKind::LeaseKey, &[], None)?;
        let search = NameSearch { reader: self, filter, bindings, names: BTreeSet::new() };
        for name in search.run()? {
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

impl<'t, B: Iterator<Item = Result<Keyed<'t>, Fault>>> NameSearch<'t, B> {
    fn run(mut self) -> Result<BTreeSet<&'t [u8]>, Fault> {
        for found in self.reader.user_rows(&self.filter.names)? {
            let (key, row) = found?;
            if self.end().is_some_and(|end| key >= end) {
                break;
            }
            if !self.advance((key, row))? {
                return Ok(self.names);
            }
        }
        // A name before `end` can have keys after it, but only if it is a prefix of `end`. For
        // example, `a` precedes `a-b`, and its key `a/1` follows.
        let Some(end) = self.end() else { return Ok(self.names) };
        let rest = KeyRange { start: Bytes::copy_from_slice(end), end: None };
        let prefixes = (1..end.len()).filter_map(|length| end.get(..length));
        for name in prefixes.filter(|name| self.filter.names.contains(name)) {
            let queue = KeyRange::prefix([name, b"/"].concat().into());
            for found in self.reader.user_rows(&queue.intersect(rest.clone()))? {
                if !self.advance(found?)? {
                    return Ok(self.names);
                }
            }
        }
        Ok(self.names)
    }

    /// Only a name before this one can still change the result.
    fn end(&self) -> Option<&'t [u8]> {
        let is_full = self.names.len() > self.filter.limit as usize;
        self.names.last().copied().filter(|_| is_full).or(self.filter.names.end.as_deref())
    }

    /// Checks a user row and the next bindings. Returns false once all bindings are checked.
    fn advance(&mut self, (key, row): Keyed<'t>) -> Result<bool, Fault> {
        if let Some(lease) = row.attributes.lease() {
            self.check(key, lease.get());
        }
        for _ in 0..=row.value.len() / BINDING_BYTES {
            let Some(binding) = self.bindings.next() else { return Ok(false) };
            let (lease, key) = self.reader.split_number(binding?.0)?;
            self.check(key, lease);
        }
        Ok(true)
    }

    /// Keeps the name of the lock that a leased key contends for, if it belongs on the page.
    fn check(&mut self, key: &'t [u8], lease: u64) {
        let Some(queue) = queue_of(key, lease) else { return };
        let name = queue.strip_suffix(b"/").unwrap_or_default();
        let is_readable = || self.filter.readable.iter().any(|prefix| queue.starts_with(prefix));
        if !name.is_empty() && self.filter.names.contains(name) && is_readable() {
            self.names.insert(name);
            if self.names.len() > self.filter.limit as usize + 1 {
                self.names.pop_last();
            }
        }
    }
}

/// If `key` ends with a slash and its own lease in hex, returns it up to and including that slash.
/// etcd's clients leave out the leading zeros.
fn queue_of(key: &[u8], lease: u64) -> Option<&[u8]> {
    let (queue, id) = key.split_at_checked(key.iter().rposition(|byte| *byte == b'/')? + 1)?;
    (str::from_utf8(id).ok()?.parse::<LeaseId>().ok()?.get() == lease).then_some(queue)
}
