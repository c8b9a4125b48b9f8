//! Tests that batches which are not checkpointed yet survive any crash, and appear exactly once.

use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use api::GroupId;
use bytes::Bytes;
use disk::environment::DATA_FILE;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use wal::key::{Fact, Key};
use wal::store::{Change, MemoryStore, Table};
use wal::{LmdbStore, Store};

use crate::harness::MAP_BYTES;

const FILE: &str = "journal";
const SECTOR_BYTES: usize = 512;

fn open(dir: &Path) -> LmdbStore {
    LmdbStore::open(dir, MAP_BYTES).unwrap()
}

fn entry(index: u64, record: &[u8]) -> Change {
    let key = Key::entry(GroupId(1), index);
    Change::Put { table: Table::Log, key, record: Bytes::copy_from_slice(record) }
}

/// All records of a table.
fn records(store: &dyn Store, table: Table) -> Vec<(Bytes, Bytes)> {
    between(store, table, &Key::entry(GroupId(0), 0), &Key::MAX)
}

fn between(store: &dyn Store, table: Table, first: &Key, last: &Key) -> Vec<(Bytes, Bytes)> {
    let mut records = Vec::new();
    let copy = Bytes::copy_from_slice;
    let mut visit = |key: &[u8], record: &[u8]| {
        records.push((copy(key), copy(record)));
        Ok(ControlFlow::Continue(()))
    };
    store.scan(table, first, last, &mut visit).unwrap();
    records
}

/// The records of entries, in order.
fn texts(store: &dyn Store) -> Vec<Bytes> {
    records(store, Table::Log).into_iter().map(|(_, record)| record).collect()
}

/// Sectors that differ.
fn changed(before: &[u8], after: &[u8]) -> Vec<usize> {
    let sectors = before.chunks(SECTOR_BYTES).zip(after.chunks(SECTOR_BYTES)).enumerate();
    sectors.filter(|(_, (old, new))| old != new).map(|(number, _)| number).collect()
}

/// A directory as a power loss leaves it, with only some of the changed sectors written.
fn torn(environment: &Path, before: &[u8], after: &[u8], written: u32) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::copy(environment.join(DATA_FILE), dir.path().join(DATA_FILE)).unwrap();
    fs::write(dir.path().join(FILE), before).unwrap();
    let file = fs::File::options().write(true).open(dir.path().join(FILE)).unwrap();
    for (bit, sector) in changed(before, after).into_iter().enumerate() {
        if written & (1 << bit) != 0 {
            let at = sector * SECTOR_BYTES;
            file.write_all_at(&after[at..at + SECTOR_BYTES], at as u64).unwrap();
        }
    }
    dir
}

#[test]
fn journal_recovery_keeps_a_torn_batch_whole_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.apply(&[entry(0, b"durable")]).unwrap();
    let before = fs::read(dir.path().join(FILE)).unwrap();
    store.apply(&[entry(1, &[b'a'; 1_900])]).unwrap();
    let after = fs::read(dir.path().join(FILE)).unwrap();
    let all = (1 << changed(&before, &after).len()) - 1;
    assert_eq!(all, 0b1111, "four sectors");
    for written in 0..=all {
        let torn_once = torn(dir.path(), &before, &after, written);
        let store = open(torn_once.path());
        let expected: &[&[u8]] =
            if written == all { &[b"durable", &[b'a'; 1_900]] } else { &[b"durable"] };
        assert_eq!(texts(&store), expected, "{written:b}");

        // Tear another batch, written over the remains of the first.
        let before = fs::read(torn_once.path().join(FILE)).unwrap();
        store.apply(&[entry(1, &[b'b'; 1_900])]).unwrap();
        let after = fs::read(torn_once.path().join(FILE)).unwrap();
        for again in 0..=all {
            let torn_twice = torn(torn_once.path(), &before, &after, again);
            let store = open(torn_twice.path());
            let old = expected.get(1).copied();
            let last = if again == all { Some(&[b'b'; 1_900][..]) } else { old };
            let expected: Vec<_> = [Some(&b"durable"[..]), last].into_iter().flatten().collect();
            assert_eq!(texts(&store), expected, "{written:b}, then {again:b}");
        }
    }
}

#[test]
fn journal_recovery_reports_a_lost_batch_before_the_last_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.apply(&[entry(0, b"one")]).unwrap();
    let before = fs::read(dir.path().join(FILE)).unwrap();
    store.apply(&[entry(1, b"two")]).unwrap();
    store.apply(&[entry(2, b"three")]).unwrap();
    let after = fs::read(dir.path().join(FILE)).unwrap();
    for (written, is_whole) in [(0b00, true), (0b01, true), (0b10, false), (0b11, true)] {
        let dir = torn(dir.path(), &before, &after, written);
        let opened = LmdbStore::open(dir.path(), MAP_BYTES);
        assert_eq!(opened.is_ok(), is_whole, "{written:b}: {opened:?}");
    }
}

#[test]
fn a_journal_that_is_needed_and_gone_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.apply(&[entry(0, b"one")]).unwrap();
    drop(store);
    fs::rename(dir.path().join(FILE), dir.path().join("elsewhere")).unwrap();
    let fault = LmdbStore::open(dir.path(), MAP_BYTES).unwrap_err();
    assert!(fault.to_string().contains("the file is missing"), "{fault}");
    fs::rename(dir.path().join("elsewhere"), dir.path().join(FILE)).unwrap();
    assert_eq!(texts(&open(dir.path())), ["one"]);
}

/// After a clean close the environment has everything.
#[test]
fn a_journal_that_is_gone_and_not_needed_is_made_again() {
    let dir = tempfile::tempdir().unwrap();
    let damage: [fn(&Path); 2] =
        [|journal| fs::remove_file(journal).unwrap(), |journal| fs::write(journal, b"").unwrap()];
    for (index, damage) in (0..).zip(damage) {
        let store = open(dir.path());
        store.apply(&[entry(index, b"closed")]).unwrap();
        assert!(store.close(Duration::from_secs(9)));
        drop(store);
        damage(&dir.path().join(FILE));
        // The next write exists only in the new journal.
        open(dir.path()).apply(&[entry(index + 10, b"crashed")]).unwrap();
        assert_eq!(texts(&open(dir.path())).len(), 2 * (usize::try_from(index).unwrap() + 1));
    }
}

#[test]
fn batches_that_lmdb_cannot_take_over_stop_the_store_and_are_not_lost() {
    let dir = tempfile::tempdir().unwrap();
    let store = LmdbStore::open(dir.path(), 1 << 20).unwrap();
    let mut durable = 0;
    let fault = loop {
        match store.apply(&[entry(durable, &[7; 30_000])]) {
            Ok(()) => durable += 1,
            Err(fault) => break fault,
        }
    };
    assert!(fault.to_string().contains("MDB_MAP_FULL"), "{fault}");
    assert!(store.apply(&[entry(durable, b"more")]).is_err());
    assert!(texts(&store).len() as u64 >= durable, "it can still be read");
    assert!(store.close(Duration::from_secs(9)));
    drop(store);
    assert!(texts(&open(dir.path())).len() as u64 >= durable);
}

/// Returns a few random changes, which are rarely large or deletions.
fn batch(random: &mut StdRng) -> Vec<Change> {
    let groups = |random: &mut StdRng| GroupId(random.random_range(0..3));
    let change = |random: &mut StdRng| {
        let gid = groups(random);
        let index = random.random_range(0..400);
        let bytes = [10, 300, 3_000, 30_000][random.random_range(0..4)];
        let record = vec![random.random(); bytes].into();
        match random.random_range(0..100) {
            0 => {
                let (from, to) = (Key::entry(gid, index), Key::entry(gid, index + 40));
                Change::Delete { table: Table::Log, from, to }
            }
            1..20 => Change::Put { table: Table::Groups, key: Key::fact(gid, Fact::Vote), record },
            _ => Change::Put { table: Table::Log, key: Key::entry(gid, index), record },
        }
    };
    (0..random.random_range(1..6)).map(|_| change(random)).collect()
}

#[test]
fn reads_see_every_batch_across_checkpoints_and_crashes() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = StdRng::seed_from_u64(5);
    let model = MemoryStore::new();
    let mut store = open(dir.path());
    for round in 0..1_200 {
        let batch = batch(&mut random);
        store.apply(&batch).unwrap();
        model.apply(&batch).unwrap();
        let (gid, index) = (GroupId(random.random_range(0..3)), random.random_range(0..400));
        let (key, to) = (Key::entry(gid, index), Key::entry(gid, index + 20));
        let got = |store: &dyn Store| store.get(Table::Log, &key).unwrap();
        assert_eq!(got(&store), got(&model), "round {round}");
        let last = |store: &dyn Store| between(store, Table::Log, &key, &to).pop();
        assert_eq!(last(&store), last(&model), "round {round}");
        if random.random_range(0..40) == 0 {
            for table in [Table::Groups, Table::Log] {
                assert!(records(&store, table) == records(&model, table), "round {round}");
            }
        }
        match random.random_range(0..100) {
            0 => {
                drop(store);
                store = open(dir.path());
            }
            1 => {
                assert!(store.close(Duration::from_secs(9)));
                drop(store);
                store = open(dir.path());
            }
            _ => {}
        }
    }
}

#[test]
fn a_shrink_keeps_checkpointed_and_journaled_batches_and_an_open_scan() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let key = |index| Key::entry(GroupId(1), index);
    for round in [10, 20] {
        store.apply(&[entry(1, &vec![7; 4 << 20]), entry(round, b"checkpointed")]).unwrap();
        store.apply(&[Change::Delete { table: Table::Log, from: key(1), to: key(1) }]).unwrap();
        store.apply(&[entry(round + 1, b"journaled")]).unwrap();
        let mut shrink = |_: &[u8], record: &[u8]| {
            store.shrink()?;
            assert_eq!(record, b"checkpointed");
            Ok(ControlFlow::Break(()))
        };
        store.scan(Table::Log, &key(round), &key(round), &mut shrink).unwrap();
        assert!(fs::metadata(dir.path().join(DATA_FILE)).unwrap().len() < 1 << 20);
        store.check_pages().unwrap();
        store.apply(&[entry(round + 2, b"later")]).unwrap();
    }
    let expected = ["checkpointed", "journaled", "later"].repeat(2);
    assert_eq!(texts(&store), expected);
    let journal = fs::read(dir.path().join(FILE)).unwrap();
    let crashed = torn(dir.path(), &journal, &journal, 0);
    assert_eq!(texts(&open(crashed.path())), expected);
}
