//! A table's operations, which have the names and results of heed's.

use std::io::{self, Write};
use std::iter;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use api::row::past_prefix;
use heed::DatabaseStat;

use super::range::Levels;
use super::txn::Target;
use super::{Database, Gap, Key, Pair, Range, RoTxn, RwTxn, base};

/// A table of byte keys and byte values, sorted by key.
#[derive(Clone, Copy)]
pub(crate) struct Table {
    pub(super) database: Database,
    pub(super) slot: usize,
    /// Whether the transaction's memtable buffers some of its pairs.
    pub(super) is_buffered: bool,
}

impl Table {
    /// Each table of an environment needs its own small number as its `slot`.
    pub(crate) fn new(database: Database, slot: usize) -> Self {
        Self { database, slot, is_buffered: false }
    }

    /// Marks the one table that has a memtable. Only transactions that have it can use the table.
    pub(crate) fn buffered(self) -> Self {
        Self { is_buffered: true, ..self }
    }

    pub(crate) fn get<'t>(self, txn: &'t RoTxn<'_>, key: &[u8]) -> heed::Result<Option<&'t [u8]>> {
        txn.levels(self).get(key)
    }

    /// Fails if a damaged key may hide pairs at `key`, where a lookup has found nothing or a scan
    /// starts or ends. `is_intact` checks a neighbour's key against its value.
    pub(crate) fn verify_gap<'t>(
        self,
        txn: &'t RoTxn<'_>,
        key: &[u8],
        is_intact: impl Fn(&[u8], &[u8]) -> bool,
    ) -> heed::Result<Gap<'t>> {
        let neighbours = base::neighbours(self.database, txn.base(), key)?;
        for (neighbour, value) in neighbours.into_iter().flatten() {
            base::require(is_intact(neighbour, value), neighbour)?;
        }

        let [before, after] = neighbours.map(|pair| pair.map(|(key, _)| key));
        Ok(Gap { before, after })
    }

    /// Whether a layer or the memtable has replaced or deleted what LMDB holds under `key`.
    pub(crate) fn has_changed(self, txn: &RoTxn<'_>, key: &[u8]) -> bool {
        txn.levels(self).has_changed(key)
    }

    pub(crate) fn get_greater_than<'t>(
        self,
        txn: &'t RoTxn<'_>,
        key: &[u8],
    ) -> heed::Result<Option<Pair<'t>>> {
        self.range(txn, &(Bound::Excluded(key), Bound::Unbounded))?.next().transpose()
    }

    pub(crate) fn get_lower_than<'t>(
        self,
        txn: &'t RoTxn<'_>,
        key: &[u8],
    ) -> heed::Result<Option<Pair<'t>>> {
        txn.levels(self).last_before(Some(key))
    }

    pub(crate) fn last<'t>(self, txn: &'t RoTxn<'_>) -> heed::Result<Option<Pair<'t>>> {
        txn.levels(self).last_before(None)
    }

    pub(crate) fn range<'t>(
        self,
        txn: &'t RoTxn<'_>,
        bounds: &impl RangeBounds<[u8]>,
    ) -> heed::Result<Range<'t>> {
        txn.levels(self).range(&(bounds.start_bound(), bounds.end_bound()))
    }

    pub(crate) fn iter<'t>(self, txn: &'t RoTxn<'_>) -> heed::Result<Range<'t>> {
        self.range(txn, &..)
    }

    pub(crate) fn prefix_iter<'t>(
        self,
        txn: &'t RoTxn<'_>,
        prefix: &[u8],
    ) -> heed::Result<Range<'t>> {
        let past = past_prefix(prefix);
        let end = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        self.range(txn, &(Bound::Included(prefix), end))
    }

    /// Counts the keys. This takes time in proportion to the layers.
    pub(crate) fn len(self, txn: &RoTxn<'_>) -> heed::Result<u64> {
        txn.levels(self).len()
    }

    pub(crate) fn is_empty(self, txn: &RoTxn<'_>) -> heed::Result<bool> {
        Ok(self.last(txn)?.is_none())
    }

    /// Measures the table in LMDB alone, so no command's result may depend on this.
    pub(crate) fn stat(self, txn: &RoTxn<'_>) -> heed::Result<DatabaseStat> {
        self.database.stat(txn.base())
    }

    pub(crate) fn put(self, txn: &mut RwTxn<'_>, key: &[u8], value: &[u8]) -> heed::Result<()> {
        match txn.target_of_put(self, key)? {
            Target::Direct(txn, _) => self.database.put(txn, key, value)?,
            Target::Layer(changes) => changes.put(key, value.into()),
        }
        Ok(())
    }

    /// Puts a value of exactly `bytes`, which `write` produces in place.
    pub(crate) fn put_reserved(
        self,
        txn: &mut RwTxn<'_>,
        key: &[u8],
        bytes: usize,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> heed::Result<()> {
        match txn.target_of_put(self, key)? {
            Target::Direct(txn, _) => {
                self.database.put_reserved(txn, key, bytes, |to| write(to))?;
            }
            Target::Layer(changes) => {
                let mut value: Arc<[u8]> = iter::repeat_n(0, bytes).collect();
                let mut unwritten = Arc::get_mut(&mut value).expect("the value is new");
                write(&mut unwritten)?;
                assert!(unwritten.is_empty(), "a value is shorter than its stated size");
                changes.put(key, value);
            }
        }
        Ok(())
    }

    /// Returns whether the key existed.
    pub(crate) fn delete(self, txn: &mut RwTxn<'_>, key: &[u8]) -> heed::Result<bool> {
        let changes = match txn.target(self)? {
            Target::Direct(txn, None) => return self.database.delete(txn, key),
            Target::Direct(txn, Some(memtable)) => {
                let only = Bound::Included(key);
                return Ok(memtable.delete_range(txn, (only, only))? > 0);
            }
            Target::Layer(changes) => changes,
        };
        let had_put = changes.remove_put(key);
        if changes.tombstone_at(key).is_some() {
            return Ok(had_put);
        }

        let lower = Levels { active: None, skips_values: true, ..txn.levels(self) };
        let mut pairs = lower.range(&(Bound::Included(key), Bound::Unbounded))?;
        if pairs.next().transpose()?.is_none_or(|(found, _)| found != key) {
            return Ok(had_put);
        }
        let next = pairs.next().transpose()?.map(|(next, _)| Key::from(next));
        drop(pairs);

        txn.changes(self).hide(key, next);
        Ok(true)
    }

    /// Returns the number of deleted keys, which must be few enough to hold in memory.
    pub(crate) fn delete_range(
        self,
        txn: &mut RwTxn<'_>,
        bounds: &impl RangeBounds<[u8]>,
    ) -> heed::Result<usize> {
        match txn.target(self)? {
            Target::Direct(txn, None) => return self.database.delete_range(txn, bounds),
            Target::Direct(txn, Some(memtable)) => {
                return memtable.delete_range(txn, (bounds.start_bound(), bounds.end_bound()));
            }
            Target::Layer(_) => {}
        }

        let levels = Levels { skips_values: true, ..txn.levels(self) };
        let keys = levels.range(bounds)?.map(|pair| pair.map(|(key, _)| Key::from(key)));
        let keys = keys.collect::<heed::Result<Vec<_>>>()?;
        for key in &keys {
            self.delete(txn, key)?;
        }
        Ok(keys.len())
    }
}
