//! A write-back cache for the small records that every command needs.
//!
//! Every write increments its shard's sequence and changes its collection's counts. With the
//! cache, such a record is read from LMDB once, and written at most once per transaction.
//!
//! # Limits
//!
//! At most [`CLEAN_MAX`] records per table are kept from one transaction to the next.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use disk::Fault;
use heed::{RoTxn, RwTxn};

use crate::seal::Record;
use crate::tables::Tables;

/// Enough for all shards of a group with a handful of collections. This takes a few megabytes.
const CLEAN_MAX: usize = 1 << 14;

/// The cached records of one table. `None` stands for a record that does not exist.
pub(crate) struct Cache<R: Record> {
    tables: Arc<Tables>,
    /// The records used since the last write-back, each with its stored and its current value.
    used: BTreeMap<R::Key, (Option<R>, Option<R>)>,
    /// Records as they are stored in the table.
    clean: BTreeMap<R::Key, Option<R>>,
}

impl<R: Record> Cache<R> {
    pub(super) fn new(tables: &Arc<Tables>) -> Self {
        Self { tables: tables.clone(), used: BTreeMap::new(), clean: BTreeMap::new() }
    }

    /// Returns the current record, to be read or changed in place.
    pub(crate) fn get(&mut self, txn: &RoTxn<'_>, key: R::Key) -> Result<&mut Option<R>, Fault> {
        let (_, now) = match self.used.entry(key) {
            Entry::Occupied(used) => used.into_mut(),
            Entry::Vacant(unused) => {
                let clean = self.clean.get(&key).cloned();
                let stored = clean.map_or_else(|| R::read(&self.tables, txn, key), Ok)?;
                unused.insert((stored.clone(), stored))
            }
        };
        Ok(now)
    }

    /// Writes the changed records to the table.
    pub(crate) fn write_back(&mut self, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        for (key, (stored, now)) in std::mem::take(&mut self.used) {
            if stored != now {
                R::write(&self.tables, txn, key, now.as_ref())?;
            }
            self.clean.insert(key, now);
        }
        if self.clean.len() > CLEAN_MAX {
            self.clean.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::ShardId;

    use super::*;
    use crate::data::shards::Shard;

    fn shard(sequence: u64) -> Option<Shard> {
        Some(Shard { sequence, ..Shard::default() })
    }

    #[test]
    fn a_row_is_read_once_and_written_once_if_it_changed() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let txn = &mut environment.heed().write_txn().unwrap();
        // Empties the table, so that every later read and write by the cache is observable.
        let drain = |txn: &mut RwTxn<'_>| {
            let all = Shard::read_all(&tables, txn).unwrap();
            tables.shards.clear(txn).unwrap();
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
        cache.write_back(txn).unwrap();
        assert_eq!(drain(txn), [(1, 12)]);
        cache.write_back(txn).unwrap();
        assert_eq!(drain(txn), []);
        increment(&mut cache, txn);
        cache.write_back(txn).unwrap();
        assert_eq!(drain(txn), [(1, 13)]);
    }

    #[test]
    fn not_more_than_so_many_rows_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let txn = &mut environment.heed().write_txn().unwrap();
        let mut cache = Cache::<Shard>::new(&tables);
        for key in (0..).take(CLEAN_MAX + 1) {
            cache.get(txn, ShardId(key)).unwrap();
        }
        cache.write_back(txn).unwrap();
        assert!(cache.clean.is_empty());
        Shard::write(&tables, txn, ShardId(1), shard(7).as_ref()).unwrap();
        assert_eq!(*cache.get(txn, ShardId(1)).unwrap(), shard(7));
    }
}
