//! Tests that layers give the same results as plain LMDB.

use std::cell::RefCell;
use std::ops::Bound;
use std::sync::Arc;

use disk::Environment;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::{Finished, Layer, Layers, Memtable, RoTxn, RwTxn, Spill, Table};
use crate::format::tables::Tables;

pub(super) struct Subject {
    pub(super) environment: Environment,
    pub(super) tables: Arc<Tables>,
    table: Table,
    pub(super) memtable: RefCell<Arc<Memtable>>,
    layers: RefCell<Layers>,
    _directory: TempDir,
}

impl Subject {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(directory.path());
        let memtable = RefCell::new(Arc::new(Memtable::empty(tables.rows, tables.recent)));
        Self {
            environment,
            table: tables.meta,
            tables,
            memtable,
            layers: RefCell::default(),
            _directory: directory,
        }
    }

    pub(super) fn read(&self) -> RoTxn<'static> {
        let txn = RoTxn::begin(&self.environment).unwrap();
        txn.with_memtable(self.memtable.borrow().clone()).under(self.layers.borrow().clone())
    }

    pub(super) fn direct(&self) -> RwTxn<'_> {
        RwTxn::direct(&self.environment).unwrap().with_memtable(self.memtable.borrow().clone())
    }

    pub(super) fn change<T>(
        &self,
        layer_bytes_max: usize,
        change: impl FnOnce(&mut RwTxn<'_>) -> T,
    ) -> T {
        let begin = Box::new(|| {
            self.checkpoint();
            Ok(self.direct())
        });
        let spill = Spill { layer_bytes_max, begin, on_change: &|| () };
        let mut txn = RwTxn::layered(self.read(), spill);
        let result = change(&mut txn);
        txn.merge(usize::MAX, &|| ()).unwrap();
        match txn.finish() {
            Finished::Layer(active) => self.layers.borrow_mut().active = active,
            Finished::Direct(txn, memtable) => {
                txn.commit().unwrap();
                self.memtable.replace(memtable);
                self.layers.take();
            }
        }
        result
    }

    /// Writes both layers.
    pub(super) fn flush(&self) {
        self.freeze();
        self.checkpoint();
        self.layers.take();
    }

    /// Writes the frozen layer, and leaves it in place (G8).
    pub(super) fn checkpoint(&self) {
        if let Some(frozen) = &self.layers.borrow().frozen {
            let mut txn = self.direct();
            txn.write_layer(frozen, &|| ()).unwrap();
            txn.merge(usize::MAX, &|| ()).unwrap();
            self.memtable.replace(Arc::clone(txn.memtable()));
            txn.commit().unwrap();
        }
    }

    pub(super) fn freeze(&self) {
        self.checkpoint();
        let frozen = Some(self.layers.take().active);
        self.layers.replace(Layers { active: Arc::new(Layer::default()), frozen });
    }
}

fn key(rng: &mut SmallRng) -> Vec<u8> {
    let mut key = vec![rng.random_range(240..=255)];
    key.resize([1, 2, 50][rng.random_range(0..3)], rng.random_range(248..=255));
    key
}

fn bound<'k>(rng: &mut SmallRng, key: &'k [u8]) -> Bound<&'k [u8]> {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][rng.random_range(0..3)]
}

/// Makes a few changes, and returns how many keys each delete found.
fn change_randomly(table: Table, txn: &mut RwTxn<'_>, mut rng: SmallRng) -> Vec<usize> {
    let mut deleted = Vec::new();
    for _ in 0..12 {
        let (key, other) = (key(&mut rng), key(&mut rng));
        let value: [u8; 2] = rng.random();
        match rng.random_range(0..100) {
            0..30 => table.put(txn, &key, &value).unwrap(),
            30..55 => table.put_reserved(txn, &key, 2, |to| to.write_all(&value)).unwrap(),
            55..99 => deleted.push(table.delete(txn, &key).unwrap().into()),
            _ => {
                let bounds = (Bound::Included(&key[..]), bound(&mut rng, &other));
                deleted.push(table.delete_range(txn, &bounds).unwrap());
            }
        }
    }
    deleted
}

/// Calls each kind of read on `$table`, which is ours or heed's.
macro_rules! read_randomly {
    ($table:expr, $txn:expr, $rng:expr) => {{
        let (table, txn, mut rng) = ($table, $txn, $rng);
        let (key, other) = (key(&mut rng), key(&mut rng));
        let bounds = (bound(&mut rng, &key), bound(&mut rng, &other));
        (
            table.get(txn, &key).unwrap(),
            table.get_greater_than(txn, &key).unwrap(),
            table.get_lower_than(txn, &key).unwrap(),
            table.last(txn).unwrap(),
            table.len(txn).unwrap(),
            Vec::from_iter(table.range(txn, &bounds).unwrap().map(Result::unwrap)),
            Vec::from_iter(table.prefix_iter(txn, &key).unwrap().map(Result::unwrap)),
        )
    }};
}

#[test]
fn random_operations_agree_with_lmdb_wherever_layers_end() {
    let mut rng = SmallRng::seed_from_u64(1);
    let (layered, plain) = (Subject::new(), Subject::new());
    let mut old_views = (layered.read(), plain.read());
    for round in 0..3_000 {
        let script = SmallRng::seed_from_u64(round);
        let bytes_max = if rng.random_ratio(1, 30) { 2_000 } else { usize::MAX };
        let found =
            layered.change(bytes_max, |txn| change_randomly(layered.table, txn, script.clone()));
        let mut txn = RwTxn::direct(&plain.environment).unwrap();
        assert_eq!(found, change_randomly(plain.table, &mut txn, script), "round {round}");
        txn.commit().unwrap();

        match rng.random_range(0..30) {
            0..3 => layered.freeze(),
            3..6 => layered.checkpoint(),
            6 => old_views = (layered.read(), plain.read()),
            _ => {}
        }

        for (ours, theirs) in [&(layered.read(), plain.read()), &old_views] {
            assert_eq!(
                read_randomly!(layered.table, ours, rng.clone()),
                read_randomly!(plain.table.database, theirs.base(), rng.clone()),
                "round {round}"
            );
        }
    }
}

/// Expiry looks for the first key again and again, and would otherwise take quadratic time.
#[test]
fn adjacent_deletes_in_any_order_leave_one_tombstone() {
    let subject = Subject::new();
    let table = subject.table;
    let mut keys = Vec::from_iter((0..=100_000_u32).map(u32::to_be_bytes));
    subject.change(0, |txn| keys.iter().for_each(|key| table.put(txn, key, b"").unwrap()));
    let last = keys.pop().unwrap();
    keys[..1_000].shuffle(&mut SmallRng::seed_from_u64(1));

    subject.change(usize::MAX, |txn| {
        keys.iter().for_each(|key| assert!(table.delete(txn, key).unwrap()));
    });

    assert_eq!(subject.layers.borrow().active.changes(table).unwrap().tombstones().count(), 1);
    assert_eq!(table.iter(&subject.read()).unwrap().next().unwrap().unwrap().0, last);
}
