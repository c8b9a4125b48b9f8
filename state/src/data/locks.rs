//! Lists the locks of an ordered collection.
//!
//! Nothing records that a row is part of a lock, so the names come from a scan of the keys. The
//! leases' bindings would be fewer, but lack the row that blocks for ever: one that lost its lease.

use std::collections::{BTreeMap, BTreeSet};

use api::RowKind;
use api::limits::{LOCK_WAITERS_LISTED, RANGE_BYTES_MAX};
use api::listing::{Delimiter, Projection};
use api::query::{Lock, LockFilter, LockPage};
use api::row::{KeyRange, LeaseId};
use bytes::Bytes;
use disk::Fault;

use crate::format::row::Row;
use crate::rows::partition::{PartitionReader, numbered};

/// A random lease id has at least this many digits, even without its leading zeros.
const RANDOM_DIGITS_MIN: usize = 12;

/// A search for the first names that pass a filter, one more than its limit.
struct NameSearch<'t> {
    reader: PartitionReader<'t>,
    filter: &'t LockFilter,
    names: BTreeSet<&'t [u8]>,
}

impl PartitionReader<'_> {
    /// Lists a page of the locks that have a contender which is named for a lease.
    pub(crate) fn list_locks(
        self,
        filter: &LockFilter,
        now_ms: &dyn Fn() -> u64,
    ) -> Result<LockPage, Fault> {
        let mut page = LockPage::default();
        let mut bytes = 0;
        let search = NameSearch { reader: self, filter, names: BTreeSet::new() };
        for name in search.run()? {
            page.more = page.locks.len() >= filter.limit as usize || bytes >= RANGE_BYTES_MAX;
            if page.more {
                break;
            }
            let Some(lock) = self.describe_lock(name, now_ms)? else { continue };
            bytes +=
                lock.queue.iter().chain([&lock.holder]).map(|row| row.key.len()).sum::<usize>();
            page.locks.push(lock);
        }
        Ok(page)
    }

    /// Reads a lock's queue: the rows directly below its name, in the order of their creation.
    fn describe_lock(self, name: &[u8], now_ms: &dyn Fn() -> u64) -> Result<Option<Lock>, Fault> {
        let prefix = Bytes::from([name, b"/"].concat());
        let delimiter = Delimiter::below(&prefix, Bytes::from_static(b"/"));
        let projection = Projection { keys_only: true, delimiter };

        let mut first = BTreeMap::new();
        let mut contenders = 0;
        self.visit_delimited(KeyRange::prefix(prefix), &projection, None, |key, row| {
            if projection.common_prefix(key).is_none() {
                let row = Row { value: &[], ..row }.to_api(key, now_ms);
                first.insert((row.lineage.map(|lineage| lineage.created), row.key.clone()), row);
                contenders += 1;
                if first.len() > LOCK_WAITERS_LISTED + 1 {
                    first.pop_last();
                }
            }
            true
        })?;

        let Some((_, holder)) = first.pop_first() else { return Ok(None) };
        Ok(Some(Lock {
            name: Bytes::copy_from_slice(name),
            holder,
            queue: first.into_values().collect(),
            waiting: contenders - 1,
        }))
    }
}

impl<'t> NameSearch<'t> {
    fn run(mut self) -> Result<BTreeSet<&'t [u8]>, Fault> {
        for key in self.reader.user_keys(&self.filter.names)? {
            let key = key?;
            if self.end().is_some_and(|end| key >= end) {
                break;
            }
            self.check(key)?;
        }

        // A name before `end` can have keys after it, but only if it is a prefix of `end`. For
        // example, `a` precedes `a-b`, and its key `a/1` follows.
        let Some(end) = self.end() else { return Ok(self.names) };
        let rest = KeyRange { start: Bytes::copy_from_slice(end), end: None };
        let prefixes = (1..end.len()).filter_map(|length| end.get(..length));
        for name in prefixes.filter(|name| self.filter.names.contains(name)) {
            let queue = KeyRange::prefix([name, b"/"].concat().into());
            for key in self.reader.user_keys(&queue.intersect(rest.clone()))? {
                self.check(key?)?;
            }
        }
        Ok(self.names)
    }

    /// Only a name before this one can still change the result.
    fn end(&self) -> Option<&'t [u8]> {
        let is_full = self.names.len() > self.filter.limit as usize;
        self.names.last().copied().filter(|_| is_full).or(self.filter.names.end.as_deref())
    }

    /// Keeps the name of the lock that a key contends for, if it belongs on the page.
    fn check(&mut self, key: &'t [u8]) -> Result<(), Fault> {
        let Some(slash) = key.iter().rposition(|byte| *byte == b'/') else { return Ok(()) };
        let (name, _) = key.split_at(slash);
        let (queue, id) = key.split_at(slash + 1);
        let LockFilter { names, readable, limit } = self.filter;

        let is_wanted = !name.is_empty()
            && names.contains(name)
            && readable.iter().any(|prefix| queue.starts_with(prefix));
        // Any row blocks the lock above it. Whoever asks for that very name gets to see it.
        if is_wanted && (name == names.start || self.is_named_for_lease(key, id)?) {
            self.names.insert(name);
            if self.names.len() > *limit as usize + 1 {
                self.names.pop_last();
            }
        }
        Ok(())
    }

    /// Whether `id`, the end of `key`, is the row's lease in hex, or looks like a random one.
    fn is_named_for_lease(&self, key: &[u8], id: &[u8]) -> Result<bool, Fault> {
        let lease = str::from_utf8(id).ok().and_then(|id| id.parse::<LeaseId>().ok());
        let Some(lease) = lease else { return Ok(false) };
        if id.len() >= RANDOM_DIGITS_MIN {
            // Without a letter, it is more likely a counter or a time.
            return Ok(id.iter().any(u8::is_ascii_lowercase) || self.reader.lease(lease)?.is_some());
        }
        Ok(self.reader.get(RowKind::LeaseKey, &numbered(lease.get(), key))?.is_some())
    }
}
