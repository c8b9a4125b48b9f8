//! Tests that a damaged key does not pass for a missing row.

use std::fs::File;
use std::os::unix::fs::FileExt;

use api::row::KeyRange;
use api::service::{Bounds, Range, Row};
use api::{CollectionId, Command, Condition, Content, Operation, Payload, ShardId};
use disk::Fault;

use super::harness::{Harness, commands};
use crate::format::key::Partition;
use crate::format::{index, key};
use crate::read::scan::ScanRequest;
use crate::read::view::View;

const SHARD: ShardId = ShardId(777);
const COLLECTION: CollectionId = CollectionId(2);
const ROWS: u8 = 40;

/// Leaves gaps, so that some damaged keys stay in order.
fn user_key(number: u8) -> Vec<u8> {
    vec![b'k', 4 * number + 1]
}

fn create(harness: &mut Harness, number: u8) -> Content {
    let value_bytes = match number % 12 {
        0 | 4 => 3_000,
        8 => 20_000,
        _ => 300,
    };
    let value = vec![0xaa; value_bytes].into();
    let put = Operation::Put { key: user_key(number).into(), value, condition: Condition::Absent };
    let header = harness.header(SHARD.0, COLLECTION.0, &put);
    commands(&[Command { header, action: put.into(), author: None }])
}

/// Fills several pages with short and long rows, between two other collections.
fn filled() -> (Harness, File) {
    let mut harness = Harness::serving(&[SHARD.0]);
    for collection in [1, 3] {
        harness.put(SHARD.0, collection, b"other", b"");
    }
    for number in (0..ROWS).rev() {
        let content = create(&mut harness, number);
        harness.apply_metered(&content);
    }
    let file = harness.compacted_file();
    (harness, file)
}

/// Runs `check` with one bit flipped, for each byte of each copy of `key`, also in branch pages.
fn with_each_flip(file: &File, key: &[u8], mut check: impl FnMut()) {
    let mut bytes = vec![0; file.metadata().unwrap().len().try_into().unwrap()];
    file.read_exact_at(&mut bytes, 0).unwrap();
    let copies = bytes.windows(key.len()).enumerate().filter(|(_, window)| *window == key);
    for offset in copies.flat_map(|(start, _)| start..start + key.len()) {
        for bit in [0x01, 0x02, 0x40] {
            file.write_all_at(&[bytes[offset] ^ bit], offset as u64).unwrap();
            check();
        }
        file.write_all_at(&[bytes[offset]], offset as u64).unwrap();
    }
}

/// Returns 1 for a fault, and 0 for a correct result.
#[track_caller]
fn count_fault(is_correct: Result<bool, Fault>) -> usize {
    match &is_correct {
        Ok(is_correct) => assert!(is_correct, "a row is hidden"),
        Err(fault) => assert!(fault.is_corruption(), "{fault}"),
    }
    is_correct.is_err().into()
}

#[test]
fn a_key_damaged_under_a_running_group_hides_no_row() {
    let (harness, file) = filled();
    let view = harness.view();
    let range = KeyRange { start: user_key(8).into(), end: Some(user_key(30).into()) };
    let scan = || -> Result<Vec<_>, Fault> {
        let rows =
            view.reader(Partition { shard: SHARD, collection: COLLECTION }).user_rows(&range)?;
        rows.map(|row| row.map(|(key, _)| key)).collect()
    };
    let expected = Vec::from_iter((8..30).map(user_key));

    for damaged in 0..ROWS {
        let mut faults = 0;
        with_each_flip(&file, &key::row(SHARD, COLLECTION, &user_key(damaged)), || {
            for number in 0..ROWS {
                let row = view.get(SHARD, COLLECTION, &user_key(number));
                faults += count_fault(row.map(|row| row.unwrap().is_some()));
            }
            faults += count_fault(scan().map(|keys| keys == expected));
        });
        assert!(faults > 0, "row {damaged} was never damaged");
    }
    harness.assert_sound();
}

#[test]
fn a_damaged_key_does_not_let_its_row_be_created_again() {
    let (mut harness, file) = filled();
    for number in [0, ROWS / 2, ROWS - 1] {
        let mut faults = 0;
        with_each_flip(&file, &key::row(SHARD, COLLECTION, &user_key(number)), || {
            let content = create(&mut harness, number);
            let applied = harness.try_apply(&Payload::encode(harness.time_ms, &content));
            faults += count_fault(applied.map(|_| true));
        });
        assert!(faults > 0);
    }
    assert_eq!(harness.view().counts(COLLECTION).unwrap().rows, u64::from(ROWS));
}

#[test]
fn a_key_damaged_into_that_of_a_buffered_row_hides_no_row() {
    let (mut harness, file) = filled();
    for number in [12, 13] {
        let mut twin = user_key(number);
        twin[1] ^= 0x02;
        harness.put(SHARD.0, COLLECTION.0, &twin, b"");
        let view = harness.view();
        assert!(view.txn.memtable().is_buffered(&key::row(SHARD, COLLECTION, &twin)));

        with_each_flip(&file, &key::row(SHARD, COLLECTION, &user_key(number)), || {
            let row = view.get(SHARD, COLLECTION, &user_key(number));
            count_fault(row.map(|row| row.unwrap().is_some()));
        });
    }
}

#[test]
fn a_damaged_key_does_not_empty_a_collection() {
    let (harness, file) = filled();
    let view = harness.view();
    let mut faults = 0;
    with_each_flip(&file, &key::prefix(SHARD, COLLECTION), || {
        faults += count_fault(view.counts(COLLECTION).map(|counts| counts.rows == u64::from(ROWS)));
    });
    assert!(faults > 0);
}

/// Each shard has so few rows that a key with a damaged shard may stay in order.
const HASHED_ROWS: [(u16, &[u8]); 7] = [
    (776, b"ka"),
    (776, b"kd"),
    (777, b"ke"),
    (777, b"kx"),
    (778, b"kb"),
    (780, b"kq"),
    (781, b"kc"),
];

fn value_of(user_key: &[u8]) -> Vec<u8> {
    user_key.to_ascii_uppercase()
}

fn hashed() -> (Harness, File) {
    let mut harness = Harness::serving(&Vec::from_iter(776..784));
    harness.index(COLLECTION.0);
    for (shard, user_key) in HASHED_ROWS {
        harness.put(shard, COLLECTION.0, user_key, &value_of(user_key));
    }
    let file = harness.compacted_file();
    (harness, file)
}

fn first_page(view: &View, range: &Range, limit: usize) -> Result<Vec<Row>, Fault> {
    let projection = &Default::default();
    let request =
        ScanRequest { collection: COLLECTION, range, projection, after: None, limit, shards: None };
    Ok(view.scan(&request)?.unwrap().rows)
}

/// Checks that a page of any length is either correct or a fault while `key` is damaged.
fn assert_pages_are_whole(view: &View, file: &File, key: &[u8], range: &Range) {
    let mut faults = 0;
    for limit in 1..=HASHED_ROWS.len() {
        let expected = first_page(view, range, limit).unwrap();
        with_each_flip(file, key, || {
            faults += count_fault(first_page(view, range, limit).map(|rows| rows == expected));
        });
    }
    assert!(faults > 0);
}

#[test]
fn a_damaged_key_hides_no_row_of_a_small_hashed_collection() {
    let (harness, file) = hashed();
    let view = harness.view();
    for (shard, user_key) in HASHED_ROWS {
        let row_key = key::row(ShardId(shard), COLLECTION, user_key);
        with_each_flip(&file, &row_key, || {
            let row = view.get(ShardId(shard), COLLECTION, user_key);
            count_fault(row.map(|row| row.unwrap().is_some()));
        });
        assert_pages_are_whole(&view, &file, &row_key, &Range::Keys(Bounds::default()));
    }
}

#[test]
fn a_damaged_index_entry_hides_no_row() {
    let (harness, file) = hashed();
    let view = harness.view();
    for (shard, user_key) in HASHED_ROWS {
        let value = value_of(user_key);
        let entry = index::entry(ShardId(shard), COLLECTION, user_key, &value);
        for range in [Range::Value(value.into()), Range::Values(Bounds::default())] {
            assert_pages_are_whole(&view, &file, &entry.key, &range);
        }
    }
}

#[test]
fn a_lookup_beside_a_long_row_does_not_read_its_value() {
    let mut harness = Harness::serving(&[SHARD.0]);
    harness.put(SHARD.0, COLLECTION.0, b"long", &[&[0; 20_000][..], b"tail"].concat());
    let file = harness.compacted_file();
    let view = harness.view();
    // Reading the row makes its key known, in case another test's row has evicted it.
    view.get(SHARD, COLLECTION, b"long").unwrap().unwrap();

    let mut faults = 0;
    with_each_flip(&file, b"tail", || {
        assert_eq!(view.get(SHARD, COLLECTION, b"missing").unwrap(), Ok(None));
        faults += count_fault(view.get(SHARD, COLLECTION, b"long").map(|_| false));
    });
    assert!(faults > 0);
}
