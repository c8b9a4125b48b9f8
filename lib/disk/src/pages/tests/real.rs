//! Tests that the page check accepts every file that LMDB itself writes.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use heed::types::Bytes;

use super::generated::{Generated, check, options, read};
use crate::environment::DATA_FILE;
use crate::{Environment, Sync};

#[test]
fn a_new_file_passes_and_so_does_none() {
    let dir = tempfile::tempdir().unwrap();
    check(dir.path()).unwrap();
    let environment = Environment::open(dir.path(), &options(Sync::OnRequest)).unwrap();
    check(dir.path()).unwrap();
    environment.check_pages().unwrap();
}

#[test]
fn page_check_passes_after_every_random_transaction() {
    for seed in 0..12 {
        let dir = tempfile::tempdir().unwrap();
        let mut generated = Generated::new(dir.path(), seed);
        for turn in 0..120 {
            // Mix small transactions with ones that free many pages at once.
            generated.change([1, 3, 30, 400][turn % 4]);
            check(dir.path()).unwrap_or_else(|fault| panic!("seed {seed} turn {turn}: {fault}"));
        }
        let summary = generated.environment.check_pages().unwrap();
        assert_eq!(summary.rows, generated.rows.len() as u64);
        assert!(summary.free > 0 && summary.used > 0, "{summary:?}");
        let rows = generated.close();
        let again = Environment::open(dir.path(), &options(Sync::EveryCommit)).unwrap();
        assert_eq!(read(&again), rows);
    }
}

#[test]
fn readers_that_keep_old_pages_do_not_make_a_file_wrong() {
    let dir = tempfile::tempdir().unwrap();
    let mut generated = Generated::new(dir.path(), 77);
    let mut readers = Vec::new();
    for turn in 0..100 {
        generated.change(20);
        readers.push(generated.environment.heed().clone().static_read_txn().unwrap());
        if readers.len() > 8 {
            readers.remove(turn % 3);
        }
        check(dir.path()).unwrap();
    }
}

fn compact_copy(environment: &Environment) -> Vec<u8> {
    let (mut bytes, mut announced) = (Vec::new(), 0);
    environment.copy_to(&mut bytes, &mut |length| announced = length).unwrap();
    assert_eq!(announced, bytes.len() as u64);
    bytes
}

fn write_rows(path: &Path, rows: impl Iterator<Item = (u32, Vec<u8>)>) -> Environment {
    let environment = Environment::open(path, &options(Sync::OnRequest)).unwrap();
    let mut txn = environment.heed().write_txn().unwrap();
    let table = environment.heed().create_database::<Bytes, Bytes>(&mut txn, Some("rows")).unwrap();
    for (key, value) in rows {
        table.put(&mut txn, &key.to_be_bytes(), &value).unwrap();
    }
    txn.commit().unwrap();
    environment
}

#[test]
fn a_compacted_copy_has_each_value_once() {
    let (dir, value) = (tempfile::tempdir().unwrap(), vec![0xa5; 200]);
    // Ascending keys fill their pages, and descending ones leave them half empty.
    let keys = (0..20_000).chain((20_000..40_000).rev());
    let copy = compact_copy(&write_rows(dir.path(), keys.map(|key| (key, value.clone()))));
    let runs = copy.split(|byte| *byte != 0xa5).filter(|run| run.len() > 16);
    assert_eq!(runs.count(), 40_000);
}

#[test]
fn a_compacted_copy_has_no_trace_of_deleted_values() {
    let dir = tempfile::tempdir().unwrap();
    let secrets = (0..600).map(|key| (key, vec![0xa5; [90, 3_900, 20_000][key as usize % 3]]));
    let environment = write_rows(dir.path(), secrets);

    // LMDB reuses the pages of a long value, and the buffers of earlier pages, without clearing.
    let mut txn = environment.heed().write_txn().unwrap();
    let table = environment.heed().create_database::<Bytes, Bytes>(&mut txn, Some("rows")).unwrap();
    for key in 0..600_u32 {
        table.put(&mut txn, &key.to_be_bytes(), &[0xa5; 9_000]).unwrap();
        table.put(&mut txn, &key.to_be_bytes(), &vec![1; [33, 2_101][key as usize % 2]]).unwrap();
    }
    txn.commit().unwrap();

    let has_secret = |bytes: &[u8]| bytes.windows(8).any(|window| window == [0xa5; 8]);
    assert!(has_secret(&fs::read(dir.path().join(DATA_FILE)).unwrap()));
    assert!(!has_secret(&compact_copy(&environment)));
}

#[test]
fn a_compacted_copy_of_a_new_file_passes() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let environment = Environment::open(dir.path(), &options(Sync::OnRequest)).unwrap();
    fs::write(copy.path().join(DATA_FILE), compact_copy(&environment)).unwrap();
    write_rows(copy.path(), [(1, vec![1])].into_iter()).check_pages().unwrap();
}

#[test]
fn a_check_passes_on_the_rows_of_a_table_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let rows = Vec::from_iter((0..900_u32).map(|key| (key, vec![7; (key as usize * 977) % 9_000])));
    let rows = [rows, vec![(900, vec![8; 700_000])]].concat();
    let environment = write_rows(dir.path(), rows.iter().rev().cloned());

    let mut visited = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        visited.push((u32::from_be_bytes(key.try_into().unwrap()), value.to_vec()));
    };
    let begin = || environment.begin_read();
    environment.check_tables(None, begin, |_, tables| tables.check("rows", &mut visit)).unwrap();
    assert!(visited == rows);
}

#[test]
fn a_compacted_copy_keeps_a_long_value_that_looks_like_pages() {
    // The header of a leaf without nodes, at every offset at which a page can start.
    let header = [0, 0, 0, 0, 0, 2, 16, 4_000].map(u16::to_le_bytes);
    let (dir, value) = (tempfile::tempdir().unwrap(), header.as_flattened().repeat(10_000));
    let copy = compact_copy(&write_rows(dir.path(), [(1, value.clone())].into_iter()));
    assert!(copy.windows(value.len()).any(|bytes| bytes == value));
}

#[test]
fn compacted_copies_pass_and_what_is_written_to_them() {
    for seed in 100..106 {
        let dir = tempfile::tempdir().unwrap();
        let mut generated = Generated::new(&dir.path().join("first"), seed);
        for turn in 0..30 {
            generated.change([2, 50][turn % 2]);
        }
        let copy = dir.path().join("copy");
        fs::create_dir(&copy).unwrap();
        let data = copy.join(DATA_FILE);
        fs::write(&data, compact_copy(&generated.environment)).unwrap();
        check(&copy).unwrap();
        let rows = generated.close();
        let mut copied = Generated::new(&copy, seed);
        assert_eq!(read(&copied.environment), rows);
        copied.rows = rows;
        for _ in 0..10 {
            copied.change(10);
            check(&copy).unwrap();
        }
        assert_eq!(read(&copied.environment), copied.rows);
    }
}

/// Set in the child process to the directory that it writes to until it is killed.
const WRITE_AT: &str = "RDB_TEST_WRITE_AT";

#[test]
fn a_killed_writer_leaves_a_file_that_passes() {
    if let Some(path) = std::env::var_os(WRITE_AT) {
        let mut generated = Generated::new(Path::new(&path), 5);
        loop {
            generated.change(60);
        }
    }
    let this_test = thread::current().name().unwrap().to_owned();
    let dir = tempfile::tempdir().unwrap();
    for round in 0..8 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", &this_test])
            .env(WRITE_AT, dir.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        // Check while the writer runs, as the inspector and the scrubber do.
        thread::sleep(Duration::from_millis(150 + 37 * round));
        for _ in 0..5 {
            let inspected = Environment::open(dir.path(), &options(Sync::ReadOnly)).unwrap();
            inspected.check_pages().unwrap();
            let _rows = read(&inspected);
            assert!(inspected.close(Duration::from_secs(1)));
        }
        child.kill().unwrap();
        child.wait().unwrap();
        check(dir.path()).unwrap_or_else(|fault| panic!("round {round}: {fault}"));
    }
}
