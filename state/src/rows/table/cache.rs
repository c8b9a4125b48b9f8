//! A write-back cache for the small records that every command needs.
//!
//! Every write increments its shard's sequence and changes its collection's counts. With the
//! cache, such a record is read from LMDB once, and written at most once per transaction.
//!
//! # Limits
//!
//! [`Cache::limit`] bounds the records that are kept from one transaction to the next.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::sync::Arc;

use disk::Fault;

use crate::format::seal::Record;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};

/// The cached records of one table. `None` stands for a record that does not exist.
pub(crate) struct Cache<R: Record> {
    tables: Arc<Tables>,
    /// This map is never iterated, so its order affects nothing.
    records: HashMap<R::Key, Cached<R>>,
    /// The keys of the records that were used since the last write-back.
    used: Vec<R::Key>,
}

struct Cached<R> {
    stored: Option<R>,
    current: Option<R>,
    is_used: bool,
}

impl<R: Record<Key: Hash>> Cache<R> {
    pub(super) fn new(tables: &Arc<Tables>) -> Self {
        Self { tables: tables.clone(), records: HashMap::new(), used: Vec::new() }
    }

    /// Returns the current record, to be read or changed in place.
    pub(crate) fn get(&mut self, txn: &RoTxn<'_>, key: R::Key) -> Result<&mut Option<R>, Fault> {
        let cached = match self.records.entry(key) {
            Entry::Occupied(cached) => cached.into_mut(),
            Entry::Vacant(missing) => {
                let stored = R::read(&self.tables, txn, key)?;
                missing.insert(Cached { current: stored.clone(), stored, is_used: false })
            }
        };
        if !std::mem::replace(&mut cached.is_used, true) {
            self.used.push(key);
        }
        Ok(&mut cached.current)
    }

    /// Returns the current record without caching it.
    pub(super) fn peek(&self, txn: &RoTxn<'_>, key: R::Key) -> Result<Option<R>, Fault> {
        match self.records.get(&key) {
            Some(cached) => Ok(cached.current.clone()),
            None => R::read(&self.tables, txn, key),
        }
    }

    /// Writes the changed records to the table, in key order, and shows `on_change` each key with
    /// its old and its new record.
    pub(super) fn write_back(
        &mut self,
        txn: &mut RwTxn<'_>,
        mut on_change: impl FnMut(R::Key, Option<&R>, Option<&R>),
    ) -> Result<(), Fault> {
        self.used.sort_unstable();
        for key in self.used.drain(..) {
            let cached = self.records.get_mut(&key).expect("a used record stays cached");
            if cached.stored != cached.current {
                R::write(&self.tables, txn, key, cached.current.as_ref())?;
                on_change(key, cached.stored.as_ref(), cached.current.as_ref());
                cached.stored.clone_from(&cached.current);
            }
            cached.is_used = false;
        }
        Ok(())
    }

    /// The number of records that were used since the last write-back.
    pub(super) fn used(&self) -> usize {
        self.used.len()
    }

    /// Forgets all records if there are more than `records_max`, and they are written back.
    pub(super) fn limit(&mut self, records_max: usize) {
        if self.records.len() > records_max && self.used.is_empty() {
            *self = Self::new(&self.tables);
        }
    }
}

#[cfg(test)]
mod tests {
    use api::ShardId;

    use super::*;
    use crate::format::shards::Shard;

    fn shard(sequence: u64) -> Option<Shard> {
        Some(Shard { sequence, ..Shard::default() })
    }

    #[test]
    fn a_row_is_read_once_and_written_once_if_it_changed() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let txn = &mut RwTxn::direct(&environment).unwrap();
        // Empties the table, so that every later read and write by the cache is observable.
        let drain = |txn: &mut RwTxn<'_>| {
            let all = Shard::read_all(&tables, txn).unwrap();
            tables.shards.delete_range(txn, &..).unwrap();
            all.iter().map(|(id, shard)| (id.0, shard.sequence)).collect::<Vec<_>>()
        };
        let increment = |cache: &mut Cache<Shard>, txn: &RoTxn<'_>| {
            cache.get(txn, ShardId(1)).unwrap().as_mut().unwrap().sequence += 1;
        };
        Shard::write(&tables, txn, ShardId(1), shard(10).as_ref()).unwrap();
        Shard::write(&tables, txn, ShardId(2), shard(20).as_ref()).unwrap();
        let mut cache = Cache::new(&tables);
        increment(&mut cache, txn);
        assert_eq!(*cache.get(txn, ShardId(2)).unwrap(), shard(20));
        assert_eq!(drain(txn), [(1, 10), (2, 20)]);
        increment(&mut cache, txn);
        cache.write_back(txn, |_, _, _| {}).unwrap();
        assert_eq!(drain(txn), [(1, 12)]);
        cache.write_back(txn, |_, _, _| {}).unwrap();
        assert_eq!(drain(txn), []);
        increment(&mut cache, txn);
        cache.write_back(txn, |_, _, _| {}).unwrap();
        assert_eq!(drain(txn), [(1, 13)]);
    }

    #[test]
    fn not_more_than_so_many_rows_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let txn = &mut RwTxn::direct(&environment).unwrap();
        let mut cache = Cache::<Shard>::new(&tables);
        for key in 0..10 {
            cache.get(txn, ShardId(key)).unwrap();
        }
        cache.write_back(txn, |_, _, _| {}).unwrap();
        cache.limit(10);
        assert_eq!(cache.records.len(), 10);
        cache.limit(9);
        assert!(cache.records.is_empty());
        Shard::write(&tables, txn, ShardId(1), shard(7).as_ref()).unwrap();
        assert_eq!(*cache.get(txn, ShardId(1)).unwrap(), shard(7));
    }
}
