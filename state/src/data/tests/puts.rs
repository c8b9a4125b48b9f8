//! Tests that many puts produce the same rows in one transaction as in many transactions.

use api::limits::BATCH_COMMANDS_MAX;
use api::{Command, Condition, Operation};

use super::harness::{Harness, commands};

const MANY_ROWS: usize = 1 << 16;

/// 32 MiB.
const MANY_PAGES: usize = 8 << 10;

fn put(harness: &mut Harness, number: usize, value: &[u8]) -> Command {
    let (key, value) = (format!("{number:05}").into(), value.to_vec().into());
    let operation = Operation::Put { key, value, condition: Condition::Always };
    Command { header: harness.header(0, 1, &operation), action: operation.into(), author: None }
}

#[test]
fn more_puts_than_may_wait_are_all_there() {
    let mut harness = Harness::serving(&[0]);
    // The first and the last row are written twice.
    let numbers = (0..=MANY_ROWS).chain([0, MANY_ROWS]);
    let puts: Vec<_> = numbers.map(|number| put(&mut harness, number, b"v")).collect();
    for entry in puts.chunks(BATCH_COMMANDS_MAX) {
        harness.apply(&commands(entry));
    }
    let in_one = harness.merged();
    in_one.assert_sound();
    assert_eq!(in_one.dump(), harness.dump());
    let version = |number: usize| {
        let row = in_one.get(0, 1, format!("{number:05}").as_bytes()).unwrap();
        row.map(|row| row.version)
    };
    let last = puts.len() as u64;
    assert_eq!([0, 1, MANY_ROWS].map(version), [last - 1, 2, last].map(Some));
}

#[test]
fn puts_to_a_large_table_come_to_the_same_without_waiting() {
    let mut harness = Harness::serving(&[0]);
    // Two rows of this size are on a page.
    let rows = 0..2 * MANY_PAGES + 2;
    let half_a_page = [7; 1_900];
    let puts: Vec<_> = rows.map(|number| put(&mut harness, number, &half_a_page)).collect();
    for entry in puts.chunks(BATCH_COMMANDS_MAX) {
        harness.apply(&commands(entry));
    }
    let view = harness.view();
    assert!(view.tables.rows.stat(&view.txn).unwrap().leaf_pages > MANY_PAGES);
    drop(view);
    let puts = [(3, "short"), (3, "other"), (99_999, "new")];
    let puts = puts.map(|(number, value)| put(&mut harness, number, value.as_bytes()));
    harness.apply(&commands(&puts));
    harness.assert_sound();
    // A replica that applies everything in one transaction never uses its memtable.
    assert_eq!(harness.merged().dump(), harness.dump());
}
