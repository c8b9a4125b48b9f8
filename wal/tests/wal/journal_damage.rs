//! Tests that damage in the journal is reported if it may have cost a batch, and only then.

use std::fs;
use std::io;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use api::GroupId;
use bytes::{BufMut, Bytes};
use disk::environment::DATA_FILE;
use disk::{Environment, Sync};
use tempfile::TempDir;
use wal::key::Key;
use wal::store::{Change, Table};
use wal::{LmdbStore, Store, record};

use crate::harness::MAP_BYTES;

const FILE: &str = "journal";
const SECTOR_BYTES: usize = 512;
const HALF_SECTORS: usize = 4096;
const SECTORS: usize = 2 * HALF_SECTORS;

/// The bytes of a sector that hold a batch, and those of a batch that are not its one record.
const BODY_BYTES: usize = 492;
const OVERHEAD_BYTES: usize = 18;

fn open(dir: &Path) -> LmdbStore {
    LmdbStore::open(dir, MAP_BYTES).unwrap()
}

/// Appends a batch that fills this many sectors completely.
fn append(store: &LmdbStore, sectors: usize) {
    let key = Key::entry(GroupId(1), entries(store));
    let record = Bytes::from(vec![7; sectors * BODY_BYTES - OVERHEAD_BYTES]);
    store.apply(&[Change::Put { table: Table::Log, key, record }]).unwrap();
}

fn entries(store: &LmdbStore) -> u64 {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        Ok(ControlFlow::Continue(()))
    };
    store.scan(Table::Log, &Key::entry(GroupId(0), 0), &Key::MAX, &mut visit).unwrap();
    count
}

/// Returns the files of a store that crashed after batches of these sizes, in sectors.
fn crashed_after(batches: &[usize]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    batches.iter().for_each(|sectors| append(&store, *sectors));
    dir
}

fn copy(dir: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for file in [DATA_FILE, FILE] {
        fs::copy(dir.path().join(file), copy.path().join(file)).unwrap();
    }
    copy
}

fn write_at(dir: &Path, offset: usize, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(dir.join(FILE)).unwrap();
    file.write_all_at(bytes, offset as u64).unwrap();
}

fn fill(dir: &Path, sectors: Range<usize>, byte: u8) {
    write_at(dir, sectors.start * SECTOR_BYTES, &vec![byte; sectors.len() * SECTOR_BYTES]);
}

/// Opens a copy of the store with these sectors overwritten. Returns the number of its entries, or
/// `None` if it is rejected as damaged.
fn entries_with(dir: &TempDir, sectors: Range<usize>, byte: u8) -> Option<u64> {
    let damaged = copy(dir);
    fill(damaged.path(), sectors, byte);
    match LmdbStore::open(damaged.path(), MAP_BYTES) {
        Ok(store) => Some(entries(&store)),
        Err(fault) => {
            assert!(fault.is_corruption(), "{fault}");
            None
        }
    }
}

/// Leaves a crashed store as release 0.5.0 would: zeros follow the `used` sectors, and the
/// checkpoint only says that the journal is in use.
fn make_unformatted(dir: &Path, used: usize) {
    fill(dir, used..SECTORS, 0);

    let options =
        disk::Options { map_bytes: MAP_BYTES, databases: 8, readers: 8, sync: Sync::EveryCommit };
    let environment = Environment::open(dir, &options).unwrap();
    let mut txn = environment.heed().write_txn().unwrap();
    let table: heed::Database<heed::types::Bytes, heed::types::Bytes> =
        environment.heed().open_database(&txn, Some("system")).unwrap().unwrap();
    let key = Key::system("journal");
    let stored = table.get(&txn, key.as_slice()).unwrap().unwrap();
    let salt_and_last = &record::unseal(key.as_slice(), stored).unwrap()[..16];
    let changed = record::seal(&key, 17, |body| {
        body.put_slice(salt_and_last);
        body.put_u8(1);
    });
    table.put(&mut txn, key.as_slice(), &changed).unwrap();
    txn.commit().unwrap();
}

#[test]
fn zeros_or_garbage_that_may_hide_a_batch_are_damage() {
    let dir = crashed_after(&[1, 1, 3]);
    // Sector 5 is unused, but nothing shows that once it is overwritten.
    for sectors in [0..1, 1..2, 2..3, 3..4, 4..5, 5..6, 0..8, 0..SECTORS] {
        for byte in [0, 0xa5] {
            assert_eq!(entries_with(&dir, sectors.clone(), byte), None, "{sectors:?}: {byte}");
        }
    }
}

#[test]
fn damage_in_unused_sectors_is_harmless() {
    let dir = crashed_after(&[1, 1, 3]);
    for sectors in [6..7, HALF_SECTORS..HALF_SECTORS + 1, 6..SECTORS] {
        for byte in [0, 0xa5] {
            assert_eq!(entries_with(&dir, sectors.clone(), byte), Some(3), "{sectors:?}: {byte}");
        }
    }
}

#[test]
fn a_changed_byte_in_the_padding_of_the_last_or_the_next_sector_is_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let key = Key::entry(GroupId(1), 0);
    let record = Bytes::from_static(b"short");
    open(dir.path()).apply(&[Change::Put { table: Table::Log, key, record }]).unwrap();

    write_at(dir.path(), 77, &[4]);
    write_at(dir.path(), SECTOR_BYTES + 77, &[4]);

    assert_eq!(entries(&open(dir.path())), 1);
}

#[test]
fn the_start_of_the_other_half_is_needed_once_a_batch_may_not_fit_into_this_one() {
    let other_half = HALF_SECTORS..HALF_SECTORS + 1;
    assert_eq!(entries_with(&crashed_after(&[500; 7]), other_half.clone(), 0), Some(7));
    assert_eq!(entries_with(&crashed_after(&[500; 8]), other_half, 0), None);
}

#[test]
fn damage_in_a_checkpointed_half_is_harmless_but_not_in_the_batch_after_it() {
    let dir = crashed_after(&[500; 9]);
    assert_eq!(entries_with(&dir, 0..HALF_SECTORS, 0), Some(9));
    assert_eq!(entries_with(&dir, HALF_SECTORS..HALF_SECTORS + 500, 0), None);
    assert_eq!(entries_with(&dir, 1..HALF_SECTORS + 500, 0), None);
}

#[test]
fn damage_in_a_torn_batch_is_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    append(&store, 1);
    let before = fs::read(dir.path().join(FILE)).unwrap();
    append(&store, 3);
    drop(store);

    let unwritten = 3 * SECTOR_BYTES..4 * SECTOR_BYTES;
    write_at(dir.path(), unwritten.start, &before[unwritten]);

    assert_eq!(entries_with(&dir, 2..3, 0), Some(1));
}

#[test]
fn harmless_damage_is_gone_before_the_journal_is_used_again() {
    for is_closed in [false, true] {
        let dir = crashed_after(&[1]);
        if is_closed {
            assert!(open(dir.path()).close(Duration::from_secs(9)));
        }
        fill(dir.path(), 2..SECTORS, 0);

        append(&open(dir.path()), 2);

        assert_eq!(entries(&open(dir.path())), 2, "closed: {is_closed}");
    }
}

#[test]
fn zeros_in_the_journal_of_an_older_release_are_no_damage_until_this_one_has_opened_it() {
    let dir = crashed_after(&[1, 1]);
    make_unformatted(dir.path(), 2);
    assert_eq!(entries_with(&dir, 0..1, 0), None, "a later batch exists");
    assert_eq!(entries_with(&dir, 1..2, 0xa5), None);
    assert_eq!(entries_with(&dir, 3..4, 0xa5), Some(2));

    append(&open(dir.path()), 1);

    assert_eq!(entries_with(&dir, 0..1, 0), None);
    assert_eq!(entries(&open(dir.path())), 3);
}

#[test]
fn an_interrupted_conversion_loses_nothing_whatever_it_leaves_of_the_file() {
    let dir = crashed_after(&[1, 1]);
    make_unformatted(dir.path(), 2);
    let obstacle = dir.path().join("journal.tmp");
    fs::create_dir(&obstacle).unwrap();

    let fault = LmdbStore::open(dir.path(), MAP_BYTES).unwrap_err();
    assert!(!fault.is_corruption(), "{fault}");

    assert_eq!(entries_with(&dir, 0..SECTORS, 0xa5), Some(2));
    fs::remove_dir(&obstacle).unwrap();
    fs::write(&obstacle, "half written").unwrap();
    assert_eq!(entries(&open(dir.path())), 2);
    assert!(!obstacle.exists());
}

#[cfg(target_os = "linux")]
#[test]
fn a_journal_is_converted_in_place_on_a_full_disk() {
    let dir = crashed_after(&[1, 1]);
    make_unformatted(dir.path(), 2);
    let inode = || dir.path().join(FILE).metadata().unwrap().ino();
    let before = inode();
    std::os::unix::fs::symlink("/dev/full", dir.path().join("journal.tmp")).unwrap();

    append(&open(dir.path()), 1);

    assert_eq!(inode(), before);
    assert_eq!(entries_with(&dir, 0..1, 0), None);
    assert_eq!(entries(&open(dir.path())), 3);
}

#[test]
fn the_readable_part_has_the_batches_before_the_damage() {
    let dir = crashed_after(&[8, 8, 8]);
    let readable = |dir: &TempDir| {
        let (store, damage) = LmdbStore::open_readable_part(dir.path()).unwrap();
        (entries(&store), damage.is_some_and(|damage| damage.is_corruption()))
    };
    assert_eq!(readable(&dir), (3, false));

    let zeroed = copy(&dir);
    fill(zeroed.path(), 9..10, 0);
    assert_eq!(readable(&zeroed), (1, true));

    let file = fs::File::options().write(true).open(dir.path().join(FILE)).unwrap();
    file.set_len(20 * SECTOR_BYTES as u64).unwrap();
    assert_eq!(readable(&dir), (2, true));

    fs::remove_file(dir.path().join(FILE)).unwrap();
    assert_eq!(readable(&dir), (0, true));
}

#[test]
fn a_scrub_replaces_a_damaged_journal_and_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let scrub = || store.scrub_journal(&|path| fs::read(path)).unwrap();
    append(&store, 1);
    assert!(!scrub());

    fill(dir.path(), 0..8, 0);
    assert!(scrub());
    assert!(!scrub());

    append(&store, 1);
    let inode = || dir.path().join(FILE).metadata().unwrap().ino();
    let unreadable = inode();
    store.scrub_journal(&|_| Err(io::ErrorKind::OutOfMemory.into())).unwrap_err();
    assert_eq!(inode(), unreadable);
    assert!(store.scrub_journal(&|_| Err(io::ErrorKind::InvalidData.into())).unwrap());
    assert_ne!(inode(), unreadable);

    append(&store, 1);
    drop(store);
    assert_eq!(entries(&open(dir.path())), 3);
}
