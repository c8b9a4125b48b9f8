//! Builds environments from random transactions, and tracks their expected contents.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use heed::types::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::environment::DATA_FILE;
use crate::{Environment, Fault, Options, Sync};

pub(super) type Rows = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

pub(super) const TABLES: [&str; 5] = ["counts", "groups", "log", "rows", "values"];

pub(super) fn options(sync: Sync) -> Options {
    Options { map_bytes: 64 << 20, databases: 16, readers: 16, sync }
}

/// An environment that receives random writes, with the rows that it must contain.
pub(super) struct Generated {
    pub(super) environment: Environment,
    pub(super) rows: Rows,
    random: StdRng,
}

impl Generated {
    pub(super) fn new(path: &Path, seed: u64) -> Self {
        let environment = Environment::open(path, &options(Sync::OnRequest)).unwrap();
        Self { environment, rows: Rows::new(), random: StdRng::seed_from_u64(seed) }
    }

    /// Runs one transaction of `changes` puts and deletes. One in eight is aborted.
    pub(super) fn change(&mut self, changes: usize) {
        let heed = self.environment.heed().clone();
        let mut txn = heed.write_txn().unwrap();
        let mut rows = self.rows.clone();
        for _ in 0..changes {
            let number = self.random.random_range(0..TABLES.len());
            let table =
                heed.create_database::<Bytes, Bytes>(&mut txn, Some(TABLES[number])).unwrap();
            let key = key(&mut self.random);
            if self.random.random_range(0..3) == 0 {
                // Delete a range, as purges and sweeps do.
                let below: Vec<_> = rows.range((number, key)..).take(20).collect();
                let gone: Vec<_> = below.into_iter().map(|(key, _)| key.clone()).collect();
                for at in gone.into_iter().filter(|(table, _)| *table == number) {
                    assert!(table.delete(&mut txn, &at.1).unwrap());
                    rows.remove(&at);
                }
            } else {
                let value = value(&mut self.random);
                table.put(&mut txn, &key, &value).unwrap();
                rows.insert((number, key), value);
            }
        }
        if self.random.random_range(0..8) == 0 {
            txn.abort();
        } else {
            txn.commit().unwrap();
            self.rows = rows;
        }
    }

    pub(super) fn close(self) -> Rows {
        assert!(self.environment.close(Duration::from_secs(5)));
        self.rows
    }
}

fn key(random: &mut StdRng) -> Vec<u8> {
    let long = random.random_range(0..6) == 0;
    let length = random.random_range(1..=if long { 500 } else { 12 });
    (0..length).map(|_| random.random_range(b'a'..=b'f')).collect()
}

/// Returns a value that is usually short, but sometimes fills one or several pages.
fn value(random: &mut StdRng) -> Vec<u8> {
    let longest = [40, 40, 40, 400, 2_100, 9_000, 40_000][random.random_range(0..7)];
    let length = random.random_range(0..longest);
    vec![random.random(); length]
}

/// Reads all rows with a scan, and checks that a lookup finds each of them.
pub(super) fn read(environment: &Environment) -> Rows {
    let txn = environment.heed().read_txn().unwrap();
    let mut rows = Rows::new();
    for (number, name) in TABLES.iter().enumerate() {
        let table = environment.heed().open_database::<Bytes, Bytes>(&txn, Some(name)).unwrap();
        let Some(table) = table else { continue };
        for row in table.iter(&txn).unwrap() {
            let (key, value) = row.unwrap();
            assert_eq!(table.get(&txn, key).unwrap(), Some(value), "a lookup finds it");
            rows.insert((number, key.to_vec()), value.to_vec());
        }
    }
    rows
}

/// Flips one bit of the data file in `path`.
pub(super) fn flip(path: &Path, bit: u64) {
    let file = File::options().read(true).write(true).open(path.join(DATA_FILE)).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, bit / 8).unwrap();
    byte[0] ^= 1 << (bit % 8);
    file.write_all_at(&byte, bit / 8).unwrap();
}

pub(super) fn check(path: &Path) -> Result<(), Fault> {
    super::super::check(&path.join(DATA_FILE)).map(drop)
}
