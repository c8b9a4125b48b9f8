//! Tests which keys an undo writes, and how it stores and batches them.

use std::time::Duration;

use bytes::Bytes;
use client::txn::{Compare, Op, Relation, Txn};
use client::watch::Event;
use serde_json::{Value, json};

use super::spool::OldRow;
use super::*;

const LIMIT: usize = 100_000;

/// Builds a change from two states. A state is `-` for no row, or a value, which may be followed by
/// `+lease`, `+ttl` or `+expired`.
fn event(key: &str, version: u64, before: &str, after: &str) -> Event {
    let row = |state: &str| {
        let (value, lifetime) = state.split_once('+').unwrap_or((state, ""));
        let mut row = json!({"key": key, "value": value, "version": version});
        match lifetime {
            "lease" => row["lease"] = json!("ff"),
            "ttl" => row["ttl_ms"] = json!(60_000),
            "expired" => row["ttl_ms"] = json!(0),
            _ => {}
        }
        row
    };
    let mut event = row(after);
    event["type"] = json!(if after == "-" { "delete" } else { "put" });
    event["previous"] = if before == "-" { Value::Null } else { row(before) };
    serde_json::from_value(event).unwrap()
}

fn batches(plan: &mut UndoPlan, rows: Vec<OldRow>) -> Vec<Reverts> {
    let mut rows = rows.into_iter().map(Ok).peekable();
    std::iter::from_fn(|| Reverts::take(&mut rows, plan).unwrap()).collect()
}

#[test]
fn the_fate_of_a_key_follows_from_its_states() {
    // The states of a key, and how many of the changes between them are undone.
    for (states, chosen, expected) in [
        ("a -", 1, Fate::Restored),
        ("a - b c", 3, Fate::Restored),
        ("a a+lease", 1, Fate::Restored),
        ("a+ttl a", 1, Fate::Restored),
        ("a+ttl a+ttl", 1, Fate::Restored),
        ("- a b", 2, Fate::Deleted),
        ("- a -", 2, Fate::Unchanged),
        ("- a -", 1, Fate::Unchanged),
        ("a - a", 1, Fate::Unchanged),
        ("a+ttl - a+ttl", 1, Fate::Unchanged),
        ("a - b", 1, Fate::ChangedSince),
        ("a - b -", 1, Fate::ChangedSince),
        ("a - a -", 1, Fate::ChangedSince),
        ("- a a", 1, Fate::ChangedSince),
        ("a+lease - b", 1, Fate::Skipped),
        ("a+expired -", 1, Fate::Skipped),
        ("- a+lease", 1, Fate::Skipped),
        ("long -", 1, Fate::Restored),
        ("long+ttl -", 1, Fate::TooLarge),
        ("long+ttl - long+ttl", 1, Fate::Unchanged),
    ] {
        let mut plan = UndoPlan::new(chosen, 1);
        let mut rows = Vec::new();
        for (version, pair) in (1..).zip(Vec::from_iter(states.split(' ')).windows(2)) {
            rows.extend(plan.record(&event("k", version, pair[0], pair[1])));
        }
        assert_eq!(plan.record(&event("other", 9, "a", "b")), None);
        for (fate, name) in Fate::NAMES {
            assert_eq!(plan.count(fate), u64::from(fate == expected), "{states}: {name}");
        }
        assert_eq!(batches(&mut plan, rows).len() as u64, plan.writes(), "{states}");
    }
}

/// Y8.
#[test]
fn every_write_of_an_undo_compares_the_version_that_the_mistake_left() {
    let mut plan = UndoPlan::new(7, LIMIT);
    let large = "v".repeat(LIMIT + 1);
    let events = [
        event("deleted", 5, "a", "-"),
        event("replaced", 5, "a", "b"),
        event("created", 6, "-", "a"),
        event("replaced", 7, "b", "c"),
        event("large", 7, &large, "b"),
    ];
    let rows = events.iter().filter_map(|event| plan.record(event)).collect();
    let guarded = |key: &str, version, write| {
        let compare = Compare::version(Keys::key(key), Relation::Equal, version);
        Op::txn(&Txn::new().when(compare).then(write))
    };
    let expected = Txn::new()
        .then(guarded("deleted", 0, Op::put("deleted", "a")))
        .then(guarded("replaced", 7, Op::put("replaced", "a")))
        .then(guarded("created", 6, Op::delete(Keys::key("created"))));
    let keys = ["deleted", "replaced", "created"].map(Bytes::from).to_vec();
    let large = Reverts::Large { key: "large".into(), value: large.into(), version: 7 };
    assert!(batches(&mut plan, rows) == [Reverts::Txn { txn: expected, keys }, large]);
}

#[test]
fn a_row_that_expires_during_the_undo_is_skipped() {
    let mut plan = UndoPlan::new(1, LIMIT);
    let row = plan.record(&event("k", 1, "a+ttl", "-")).unwrap();
    assert!(batches(&mut plan, vec![OldRow { ttl: Some(Duration::ZERO), ..row }]).is_empty());
    assert_eq!([plan.writes(), plan.count(Fate::Skipped)], [0, 1]);
}

#[test]
fn transactions_stay_within_the_limits_on_operations_and_bytes() {
    let mut plan = UndoPlan::new(1, LIMIT);
    let lengths = [1; 501].into_iter().chain([LIMIT, LIMIT / 3, LIMIT / 3, LIMIT / 3]);
    let rows = lengths.enumerate().filter_map(|(number, length)| {
        plan.record(&event(&number.to_string(), 1, &"v".repeat(length), "-"))
    });
    let rows = rows.collect();
    let sizes = Vec::from_iter(batches(&mut plan, rows).iter().map(|batch| match batch {
        Reverts::Txn { keys, .. } => keys.len(),
        Reverts::Large { .. } => panic!("every value is within the limit"),
    }));
    assert_eq!(sizes, [500, 1, 1, 2, 1]);
}

#[test]
fn the_spool_returns_exact_rows_and_lets_ttls_run() {
    let key = Bytes::from_static(b"\0\xff");
    let values = [None, Some(Bytes::new()), Some(Bytes::from(vec![0xfe_u8; 9 << 20]))];
    let rows = values.map(|value| OldRow { key: key.clone(), value, ttl: None });
    let ttl = Duration::from_millis(2);
    let mut spool = RowSpool::new();
    rows.iter().for_each(|row| spool.push(row).unwrap());
    spool.push(&OldRow { ttl: Some(ttl), ..rows[1].clone() }).unwrap();
    std::thread::sleep(ttl);
    let mut read = Vec::from_iter(spool.into_rows().unwrap().map(Result::unwrap));
    assert_eq!(read.pop().unwrap().ttl, Some(Duration::ZERO));
    assert!(read == rows);
}

#[test]
fn revisions_are_one_number_or_a_rising_range() {
    assert_eq!(parse_revisions("7"), Ok(7..=7));
    assert_eq!(parse_revisions("7-9"), Ok(7..=9));
    for invalid in ["", "0", "0-3", "9-7", "7-", "-7", "1-2-3", "7..9"] {
        assert!(parse_revisions(invalid).is_err(), "{invalid}");
    }
}
