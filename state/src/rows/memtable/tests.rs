//! Checks the memtable against a plain in-memory map.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use api::{CollectionId, ShardId};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::format::blob::Stored;
use crate::format::key;
use crate::format::row::Row;
use crate::overlay::{RoTxn, RwTxn};
use crate::rows::table::Limits;

const COLLECTION: CollectionId = CollectionId(1);
const KEYS: u32 = 400;
const TRANSACTIONS: u32 = 400;
const CHANGES: u32 = 20;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// Checks that range reads and point reads match the model.
fn check(memtable: &Memtable, tables: &Tables, txn: &RoTxn<'_>, model: &Model) {
    let all = (Bound::Unbounded, Bound::Unbounded);
    let rows = memtable.range(tables, txn, &all).unwrap().map(Result::unwrap);
    assert!(rows.eq(model.iter().map(|(key, row)| (&key[..], &row[..]))));
    for key in (0..KEYS).map(row_key) {
        let found = memtable.get(tables, txn, &key).unwrap().map(|(row, _)| row);
        assert_eq!(found, model.get(&key).map(Vec::as_slice));
    }
}

fn place(memtable: &Memtable, tables: &Tables, txn: &RoTxn<'_>, key: &[u8]) -> Option<Place> {
    memtable.get(tables, txn, key).unwrap().map(|(_, place)| place)
}

/// Returns a key in one of ten shards, which span six bands.
fn row_key(number: u32) -> Vec<u8> {
    let shard = u16::try_from(number % 10).unwrap() * 40;
    key::row(ShardId(shard), COLLECTION, &number.to_be_bytes())
}

/// Writes or removes some rows, long ones among them.
fn change(
    random: &mut StdRng,
    writer: &mut Memtable,
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    version: u64,
    model: &mut Model,
) {
    let number = random.random_range(0..KEYS);
    let (key, user_key) = (row_key(number), number.to_be_bytes());
    let old = model.get(&key);
    let was_long = old.is_some_and(|old| is_long(&Row::open(COLLECTION, &user_key, old).unwrap()));
    let place = place(writer, tables, txn, &key);
    if let Some(place) = place.filter(|_| random.random_ratio(1, 4)) {
        writer.remove(tables, txn, &key, place).unwrap();
        model.remove(&key);
        return;
    }
    let value = vec![7; [1, 100, 900, 1_000, 5_000][random.random_range(0..5)]];
    let row = Row::new(COLLECTION, &user_key, version, &value);
    let directly = was_long || random.random_ratio(1, 8);
    writer.write(tables, txn, (&key, Stored::Row(&row)), place, directly).unwrap();
    let mut stored = Vec::new();
    row.write_to(&mut stored).unwrap();
    model.insert(key, stored);
}

#[test]
fn rows_read_the_same_whether_buffered_or_merged() {
    let (records, _) = change_at_random(Limits::default());
    // Rows were buffered, and their records were eventually deleted.
    assert!(records > 100 && records < u64::from(TRANSACTIONS * CHANGES) / 4, "{records}");
}

#[test]
fn the_map_stays_within_its_limit() {
    let memtable_bytes = 2_000;
    let (_, bytes) = change_at_random(Limits { memtable_bytes, ..Limits::default() });
    assert!((memtable_bytes / 2..=memtable_bytes).contains(&bytes), "{bytes}");
}

/// Checks random transactions against the model. Returns the most records, and the largest size of
/// the map, at the end of a transaction.
fn change_at_random(limits: Limits) -> (u64, usize) {
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let (mut random, mut model) = (StdRng::seed_from_u64(1), Model::new());
    let mut writer = Memtable::default();
    let (mut most, mut largest, mut version) = (0, 0, 0);
    for number in 0..TRANSACTIONS {
        let seen = (RoTxn::begin(&environment).unwrap(), writer.frozen());
        let before = model.clone();
        let mut txn = RwTxn::direct(&environment).unwrap();
        for _ in 0..CHANGES {
            version += 1;
            change(&mut random, &mut writer, &tables, &mut txn, version, &mut model);
        }
        // The next entry must see these changes before the transaction ends.
        check(&writer, &tables, &txn, &model);
        writer.write_back(&tables, &mut txn, limits).unwrap();
        largest = largest.max(writer.buffered.bytes());
        if number % 10 == 9 {
            // Lose the transaction and all in-memory state, as in a crash.
            drop(txn);
            model.clone_from(&before);
            let txn = RoTxn::begin(&environment).unwrap();
            writer = Memtable::load(&tables, &txn).unwrap();
        } else {
            txn.commit().unwrap();
        }
        check(&seen.1, &tables, &seen.0, &before);
        let txn = RoTxn::begin(&environment).unwrap();
        check(&writer, &tables, &txn, &model);
        check(&Memtable::load(&tables, &txn).unwrap(), &tables, &txn, &model);
        most = most.max(tables.recent.len(&txn).unwrap());
    }
    assert!(environment.close(Duration::from_secs(5)));
    (most, largest)
}

#[test]
fn a_band_that_is_emptied_during_its_pass_keeps_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let (txn, mut memtable) = (&mut RwTxn::direct(&environment).unwrap(), Memtable::default());
    let key = |shard, number: u32| key::row(ShardId(shard), COLLECTION, &number.to_be_bytes());
    let row = Row::new(COLLECTION, b"", 1, &[7; 100]);
    let records = |txn: &RoTxn<'_>| tables.recent.prefix_iter(txn, &[0, 0]).unwrap().count();
    // Shard 64 makes the table large, so that shard 0 is buffered.
    for shard in [64, 0] {
        (0..2).for_each(|_| memtable.write_back(&tables, txn, Limits::default()).unwrap());
        for number in 0..1_000 {
            let old = place(&memtable, &tables, txn, &key(shard, number));
            memtable
                .write(&tables, txn, (&key(shard, number), Stored::Row(&row)), old, false)
                .unwrap();
        }
    }
    // After a restart a pass begins, and has merged nothing yet.
    memtable = Memtable::load(&tables, txn).unwrap();
    memtable.write_back(&tables, txn, Limits::default()).unwrap();
    for key in (0..1_000).map(|number| key(0, number)) {
        let old = place(&memtable, &tables, txn, &key).unwrap();
        memtable.remove(&tables, txn, &key, old).unwrap();
    }
    assert!(records(txn) > 0);
    for number in 0..1_000 {
        for shard in [64, 128] {
            let old = place(&memtable, &tables, txn, &key(shard, number));
            memtable
                .write(&tables, txn, (&key(shard, number), Stored::Row(&row)), old, false)
                .unwrap();
        }
        memtable.write_back(&tables, txn, Limits::default()).unwrap();
    }
    assert_eq!(records(txn), 0);
}

#[cfg(target_os = "linux")]
#[test]
fn a_scan_of_uncached_rows_does_not_wait_for_each_page() {
    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::sys::resource::{UsageWho, getrusage};

    const ROWS: u32 = 8_000;
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let mut txn = RwTxn::direct(&environment).unwrap();
    for number in 0..ROWS {
        tables.rows.put(&mut txn, &number.to_be_bytes(), &[7; 900]).unwrap();
    }
    txn.commit().unwrap();
    environment.sync().unwrap();
    // The pages were written with system calls and are not mapped yet, so the kernel can drop them.
    let file = std::fs::File::open(dir.path().join(disk::environment::DATA_FILE)).unwrap();
    posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED).unwrap();

    let faults = || getrusage(UsageWho::RUSAGE_THREAD).unwrap().major_page_faults();
    let (memtable, txn) = (Memtable::default(), RoTxn::begin(&environment).unwrap());
    let before = faults();
    let rows = memtable.range(&tables, &txn, &(Bound::Unbounded, Bound::Unbounded)).unwrap();
    assert_eq!(rows.map(Result::unwrap).count(), ROWS as usize);
    let (waits, pages) = (faults() - before, tables.rows.stat(&txn).unwrap().leaf_pages);
    assert!(usize::try_from(waits).unwrap() < pages / 4, "{waits} faults for {pages} pages");
}

#[test]
fn a_huge_transaction_keeps_neither_all_its_keys_nor_all_its_pages_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let txn = &mut RwTxn::direct(&environment).unwrap();
    let mut memtable = Memtable::default();
    let row = Row::new(COLLECTION, b"", 1, b"v");
    let key = |number| [row_key(number), vec![0; 1_500]].concat();
    // An idle transaction on a table with a row turns buffering on.
    memtable.write(&tables, txn, (&key(0), Stored::Row(&row)), None, false).unwrap();
    for _ in 0..2 {
        memtable.write_back(&tables, txn, Limits::default()).unwrap();
    }
    for number in 1..15_000 {
        memtable.write(&tables, txn, (&key(number), Stored::Row(&row)), None, false).unwrap();
    }
    assert!((4 << 20..16 << 20).contains(&memtable.buffered.bytes()));
    let spilled_bytes = dir.path().join("data.mdb").metadata().unwrap().len();
    assert!(spilled_bytes > 8 << 20, "{spilled_bytes}");

    for number in 0..6_000 {
        let place = place(&memtable, &tables, txn, &key(number)).unwrap();
        memtable.remove(&tables, txn, &key(number), place).unwrap();
    }
    memtable.write_back(&tables, txn, Limits::default()).unwrap();
    let reloaded = Memtable::load(&tables, txn).unwrap();
    let all = (Bound::Unbounded, Bound::Unbounded);
    assert_eq!(reloaded.range(&tables, txn, &all).unwrap().count(), 9_000);
}
