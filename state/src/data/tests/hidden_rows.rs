//! Tests that a damaged key never passes for a missing row.

use std::fs::File;
use std::os::unix::fs::FileExt;

use api::row::KeyRange;
use api::{CollectionId, Command, Condition, Content, Operation, Payload, ShardId};
use disk::Fault;

use super::harness::{Harness, commands};
use crate::format::key;

const SHARD: ShardId = ShardId(777);
const COLLECTION: CollectionId = CollectionId(2);
const ROWS: u8 = 40;

/// Leaves gaps, so that some damaged keys stay in order.
fn user_key(number: u8) -> Vec<u8> {
    vec![b'k', 4 * number + 1]
}

fn create(harness: &mut Harness, number: u8) -> Content {
    let value_bytes = if number.is_multiple_of(4) { 3_000 } else { 300 };
    let value = vec![0xaa; value_bytes].into();
    let put = Operation::Put { key: user_key(number).into(), value, condition: Condition::Absent };
    let header = harness.header(SHARD.0, COLLECTION.0, &put);
    commands(&[Command { header, action: put.into() }])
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
        let rows = view.reader((SHARD, COLLECTION)).user_rows(&range)?;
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
    let mut faults = 0;
    with_each_flip(&file, &key::row(SHARD, COLLECTION, &user_key(ROWS / 2)), || {
        let content = create(&mut harness, ROWS / 2);
        let applied = harness.try_apply(&Payload::encode(harness.time_ms, &content));
        faults += count_fault(applied.map(|_| true));
    });
    assert!(faults > 0);
    assert_eq!(harness.view().counts(COLLECTION).unwrap().rows, u64::from(ROWS));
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
