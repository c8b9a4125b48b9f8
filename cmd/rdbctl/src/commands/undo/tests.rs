//! Tests which keys an undo writes, and how it stores and batches them.

use std::time::Duration;

use bytes::Bytes;
use client::txn::{Compare, Relation};
use client::watch::Event;
use serde_json::{Value, json};

use super::period::parse_revisions;
use super::spool::{OldRow, RowSpool};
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

fn scope(last_revision: u64) -> Scope {
    Scope {
        last_revision,
        prefix: Vec::new(),
        has_hidden_keys: false,
        is_partial: false,
        value_bytes_max: LIMIT,
    }
}

fn plan(scope: Scope, events: &[Event]) -> (UndoPlan, [Vec<KeyId>; 2]) {
    let mut plan = UndoPlan::new(scope);
    plan.record(events).unwrap();
    let phases = plan.schedule();
    (plan, phases)
}

fn batches(plan: &mut UndoPlan, mut phase: &[KeyId]) -> Vec<Batch> {
    std::iter::from_fn(|| Batch::take(&mut phase, plan).unwrap()).collect()
}

/// Returns the number of writes in each step of each batch.
fn sizes(plan: &mut UndoPlan, phase: &[KeyId]) -> Vec<Vec<usize>> {
    Vec::from_iter(batches(plan, phase).iter().map(|batch| match batch {
        Batch::Steps(steps) => steps.iter().map(|step| step.written.len()).collect(),
        Batch::Large { .. } => vec![1],
    }))
}

/// Parses revisions such as `old:v>- new:->v; old:->w`, which are numbered from 1.
fn history(text: &str) -> Vec<Event> {
    let changes = (1..).zip(text.split("; ")).flat_map(|(version, revision)| {
        revision.split(' ').map(move |change| {
            let words = Vec::from_iter(change.split([':', '>']));
            event(words[0], version, words[1], words[2])
        })
    });
    changes.collect()
}

#[test]
fn the_outcome_of_a_key_follows_from_its_states() {
    // The states of a key, and how many of the changes between them are undone.
    for (states, chosen, expected) in [
        ("a -", 1, UndoOutcome::Restored),
        ("a - b c", 3, UndoOutcome::Restored),
        ("a a+lease", 1, UndoOutcome::Skipped),
        ("a+ttl a", 1, UndoOutcome::Restored),
        ("a+ttl a+ttl", 1, UndoOutcome::Restored),
        ("- a b", 2, UndoOutcome::Deleted),
        ("- a -", 2, UndoOutcome::Unchanged),
        ("- a -", 1, UndoOutcome::Unchanged),
        ("a - a", 1, UndoOutcome::Unchanged),
        ("a+ttl - a+ttl", 1, UndoOutcome::Unchanged),
        ("a - b", 1, UndoOutcome::ChangedSince),
        ("a - b -", 1, UndoOutcome::ChangedSince),
        ("a - a -", 1, UndoOutcome::ChangedSince),
        ("- a a", 1, UndoOutcome::ChangedSince),
        ("a+lease - b", 1, UndoOutcome::Skipped),
        ("a+expired -", 1, UndoOutcome::Skipped),
        ("- a+lease", 1, UndoOutcome::Skipped),
        ("long -", 1, UndoOutcome::Restored),
        ("long+ttl -", 1, UndoOutcome::TooLarge),
        ("long+ttl - long+ttl", 1, UndoOutcome::Unchanged),
    ] {
        let words = Vec::from_iter(states.split(' '));
        let changes = (1..)
            .zip(words.windows(2))
            .map(|(version, pair)| event("k", version, pair[0], pair[1]));
        let events = Vec::from_iter(changes.chain([event("other", 9, "a", "b")]));
        let (mut plan, [keys, _]) = plan(Scope { value_bytes_max: 1, ..scope(chosen) }, &events);

        for (outcome, name) in UndoOutcome::NAMES {
            assert_eq!(plan.count(outcome), u64::from(outcome == expected), "{states}: {name}");
        }
        assert_eq!(batches(&mut plan, &keys).len() as u64, plan.writes(), "{states}");
    }
}

/// Y10.
#[test]
fn a_revision_with_a_put_is_reverted_whole_or_not_at_all() {
    // The revisions, how many are undone, the prefix, the steps, and the keys that are held back.
    for (revisions, chosen, prefix, steps, held_back) in [
        ("old:v>- new:->v", 1, "", vec![2], 0),
        ("old:v>- new:->v; old:->w", 1, "", vec![], 1),
        ("old:v+lease>- new:->v", 1, "", vec![], 1),
        ("old:v+expired>- new:->v", 1, "", vec![], 1),
        ("old:v>- new:->v+lease", 1, "", vec![], 1),
        ("old:v>- new:->v", 1, "new", vec![], 1),
        ("old:v>- new:->v; new:v>- newer:->v", 1, "", vec![], 1),
        ("old:v>- new:->v; new:v>- newer:->v", 2, "", vec![2], 0),
        ("old:v>- new:->v; old:->v new:v>-", 1, "", vec![], 0),
        ("a:9>4 b:1>6; a:4>9", 1, "", vec![], 1),
        ("a:1>2 b:1>2; c:1>2 d:1>2; e:1>2; d:2>3 b:2>3; a:2>3", 4, "", vec![1], 3),
        ("a:1>2 b:1>2; c:1>2 d:1>2; a:2>3", 2, "", vec![2], 1),
        ("a:1>- b:1>- c:1>-; a:->2", 1, "", vec![1, 1], 0),
        ("a:1>- b:1>-", 1, "a", vec![1], 0),
    ] {
        let scope = |is_partial| Scope { prefix: prefix.into(), is_partial, ..scope(chosen) };
        let (mut whole, [keys, _]) = plan(scope(false), &history(revisions));
        assert_eq!(sizes(&mut whole, &keys).concat(), steps, "{revisions}");
        assert_eq!(whole.count(UndoOutcome::HeldBack), held_back, "{revisions}");

        let (partial, _) = plan(scope(true), &history(revisions));
        assert_eq!(partial.writes(), whole.writes() + held_back, "{revisions}");
    }
}

/// Y10.
#[test]
fn a_revision_beyond_one_transaction_deletes_last_and_stops_at_a_conflict() {
    let moves = |count| {
        let moves = (0..count).map(|number| format!("new{number}:->v old{number}:v>-"));
        history(&Vec::from_iter(moves).join(" "))
    };
    let (mut largest, [keys, _]) = plan(scope(1), &moves(500));
    assert_eq!((sizes(&mut largest, &keys), largest.split_writes()), (vec![vec![1_000]], 0));

    // An interrupted run has already put one row back.
    let events = [moves(501), vec![event("old0", 2, "-", "v")]].concat();
    let (mut split, [puts, deletes]) = plan(scope(1), &events);
    assert_eq!(split.split_writes(), 1_001);
    assert_eq!(sizes(&mut split, &puts).concat(), [1; 500]);
    assert_eq!(sizes(&mut split, &deletes).concat(), [1; 501]);

    split.mark_reverted(puts[1]);
    split.update(&[event("old7", 3, "-", "w")]);
    assert!(batches(&mut split, &deletes).is_empty() && split.has_stopped_halfway());
}

/// Y8.
#[test]
fn every_write_of_an_undo_compares_the_version_that_the_mistake_left() {
    let large = "v".repeat(LIMIT + 1);
    let revisions =
        format!("deleted:a>- replaced:a>b same:a>a; created:->a; replaced:b>c; large:{large}>b");
    let (mut plan, [keys, _]) = plan(scope(4), &history(&revisions));

    let has = |key: &str, version| Compare::version(Keys::key(key), Relation::Equal, version);
    let first = Txn::new().when(has("deleted", 0)).when(has("replaced", 3)).when(has("same", 1));
    let first = first.then(Op::put("deleted", "a")).then(Op::put("replaced", "a"));
    let second = Txn::new().when(has("created", 2)).then(Op::delete(Keys::key("created")));
    let steps =
        vec![Step { txn: first, written: vec![0, 1] }, Step { txn: second, written: vec![3] }];
    let large = Batch::Large { id: 4, key: "large".into(), value: large.into(), version: 4 };
    assert!(batches(&mut plan, &keys) == [Batch::Steps(steps), large]);
}

#[test]
fn a_row_that_expires_during_the_undo_is_skipped_with_its_transaction() {
    let ttl = Duration::from_millis(2);
    let mut events = history("new:->a old:a+ttl>-");
    events[1].previous.as_mut().unwrap().ttl = Some(ttl);
    let (mut plan, [keys, _]) = plan(scope(1), &events);
    assert_eq!(plan.writes(), 2);

    std::thread::sleep(ttl);

    assert!(batches(&mut plan, &keys).is_empty());
    assert_eq!(
        [UndoOutcome::Skipped, UndoOutcome::HeldBack].map(|outcome| plan.count(outcome)),
        [1, 1]
    );
}

#[test]
fn transactions_stay_within_the_limits_on_operations_and_bytes() {
    let lengths = [1; 501].into_iter().chain([LIMIT, LIMIT / 3, LIMIT / 3, LIMIT / 3]);
    let events = lengths
        .enumerate()
        .map(|(number, length)| event(&number.to_string(), 1, &"\x01".repeat(length), "-"));
    let (mut plan, [keys, _]) = plan(scope(1), &Vec::from_iter(events));
    assert_eq!(Vec::from_iter(sizes(&mut plan, &keys).iter().map(Vec::len)), [500, 1, 1, 2, 1]);
}

#[test]
fn deletes_of_large_rows_stay_within_the_limit_on_changed_bytes() {
    let mut events = history("a:->v; b:->v; c:->v; d:->v; e:->v");
    let value = Bytes::from(vec![0; 7 << 20]);
    events.iter_mut().for_each(|event| event.row.value = value.clone());
    let (mut plan, [keys, _]) = plan(scope(5), &events);
    assert_eq!(sizes(&mut plan, &keys), [vec![1; 4], vec![1]]);
}

#[test]
fn the_spool_returns_exact_rows_and_lets_ttls_run() {
    let key = Bytes::from_static(b"\0\xff");
    let values = [None, Some(Bytes::new()), Some(Bytes::from(vec![0xfe_u8; 9 << 20]))];
    let rows = values.map(|value| OldRow { key: key.clone(), value, ttl: None });
    let ttl = Duration::from_millis(2);
    let mut spool = RowSpool::new();
    let offsets = rows.each_ref().map(|row| spool.push(row).unwrap());
    let expiring = spool.push(&OldRow { ttl: Some(ttl), ..rows[1].clone() }).unwrap();
    std::thread::sleep(ttl);
    assert_eq!(spool.read(expiring).unwrap().ttl, Some(Duration::ZERO));
    assert!(offsets.map(|offset| spool.read(offset).unwrap()) == rows);
}

#[test]
fn revisions_are_one_number_or_a_rising_range() {
    assert_eq!(parse_revisions("7"), Ok((7, Some(7))));
    assert_eq!(parse_revisions("7-9"), Ok((7, Some(9))));
    assert_eq!(parse_revisions("7-"), Ok((7, None)));
    for invalid in ["", "0", "0-3", "9-7", "-7", "1-2-3", "7..9"] {
        assert!(parse_revisions(invalid).is_err(), "{invalid}");
    }
}
