//! Tests of chained changes, alone and between those of older entries.

use api::RowKind;
use api::replay::PayloadFormat::{Chaining, KeepingIds};
use api::txn::TxnOutcome;

use super::history::stored;
use super::*;
use crate::data::history::CHAINED_BYTES_MAX;
use crate::data::moves::Stage;
use crate::data::tests::cluster::{Cluster, delete};
use crate::format::{change, key};

fn chaining() -> Harness {
    let mut group = Harness::serving(&[0]);
    group.format = Chaining;
    group
}

fn undo_rows(group: &Harness) -> u64 {
    stored(&group.view(), 0, 1)[RowKind::Undo as usize]
}

fn puts(keys: impl IntoIterator<Item = String>) -> Action {
    txn(keys.into_iter().map(|key| write_op(put(key, "v"), Lifetime::Forever)))
}

#[test]
fn only_deletes_long_rows_and_every_sixteenth_write_have_an_undo_row() {
    let mut group = chaining();
    let long = vec![0; CHAINED_BYTES_MAX];

    group.act_all((0..16).map(|_| set("hot", "")));
    group.act_all([set("long", long), set("gone", "")]);
    assert_eq!(undo_rows(&group), 0);

    for (action, expected) in
        [(set("hot", ""), 1), (set("long", ""), 2), (write(delete("gone"), Lifetime::Forever), 3)]
    {
        group.act(action);
        assert_eq!(undo_rows(&group), expected);
    }

    group.act(set("last", ""));
    group.act(TRIM_ALL);
    assert_eq!(stored(&group.view(), 0, 1), [3, 1, 1, 0, 0, 0, 0]);
    group.assert_reproducible();
}

#[test]
fn every_revision_of_a_hot_key_is_read_with_bounded_work() {
    let mut group = chaining();
    let outcomes = group.act_all((0..200).map(|number| set("hot", number.to_string())));

    for (number, outcome) in outcomes.into_iter().enumerate() {
        let revision = first(outcome).number;
        let opened = rows_opened(|| {
            assert_eq!(group.rows_at(Some(revision)).unwrap()[0].value, number.to_string());
        });
        assert!(opened < 50, "{opened} rows for revision {revision}");
    }
}

#[test]
fn a_read_inside_a_transaction_sees_only_the_earlier_operations() {
    let mut group = chaining();
    let range = KeyRange::default();
    let read = || {
        TxnOp::Read(RangeRead { range: range.clone(), revision: None, limit: 9, keys_only: false })
    };
    let create = |key| write_op(put(key, "v"), Lifetime::Forever);
    let then = vec![read(), create("b"), read(), create("a"), read()];
    let txn = Txn { then, ..Txn::default() };

    let outcome = TxnOutcome::decode(&group.act(Action::Txn(txn.clone())));
    group.act_all([set("a", "later"), write(delete("b"), Lifetime::Forever)]);

    let found = group.query(Read::Txn { txn, outcome: Some(outcome.unwrap()) }).unwrap().found;
    let ReadOutput::Txn(done) = found else { panic!("{found:?}") };
    let seen = done.results.iter().filter_map(|result| match result {
        api::txn::OpResult::Read { rows, .. } => Some(rows.len()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(seen), [0, 1, 2]);

    let events = group.events(1).unwrap().into_iter().map(|event| event.row.key);
    assert_eq!(Vec::from_iter(events), ["b", "a", "a", "b"], "in the order of the operations");
}

#[test]
fn a_count_without_the_key_index_reads_the_changes_or_the_rows_whichever_are_fewer() {
    let work = |rows: u32, later: u32| {
        let mut group = chaining();
        group.act_all((0..rows).map(|number| set(format!("k{number}"), "")));
        let revision = Some(group.revision());
        group.act_all([set("k-new", ""), write(delete("k0"), Lifetime::Forever), set("k-too", "")]);
        group.act_all((0..later).map(|number| set(format!("other{number}"), "")));
        group.reopen();

        let read = Read::Count { range: KeyRange::prefix("k".into()), revision };
        rows_opened(|| assert_eq!(group.query(read).unwrap().found, ReadOutput::Count(rows.into())))
    };

    assert_eq!(work(30, 5), work(300, 5));
    assert_eq!(work(5, 100), work(5, 1_000));
}

#[test]
fn a_watch_seeks_past_the_chained_changes_of_other_keys() {
    let work = |others: usize| {
        let mut group = chaining();
        let keys = (0..others).flat_map(|number| [format!("z{number}"), format!("a{number}")]);
        group.act(puts(keys.chain(["m2".to_owned(), "m1".to_owned()])));

        let after = Some(Positions::uniform(shard_set(&[0]), 1));
        let read = Read::Changes { range: KeyRange::prefix("m".into()), after, previous: true };
        rows_opened(|| {
            let found = group.query(read).unwrap().found;
            let ReadOutput::Changes { events, .. } = found else { panic!("{found:?}") };
            assert_eq!(Vec::from_iter(events.into_iter().map(|event| event.row.key)), ["m2", "m1"]);
        })
    };
    assert_eq!(work(40), work(400));
}

#[test]
fn a_missing_link_fails_the_read_and_the_verification() {
    let mut group = chaining();
    group.act_all(["1", "2"].map(|value| set("a", value)));

    let id = PARTITION.collection.with_kind(RowKind::Change);
    group.damage("rows", &key::row(PARTITION.shard, id, &change::chained_key(3, b"a")), None);

    let read =
        RangeRead { range: KeyRange::default(), revision: Some(2), limit: 9, keys_only: false };
    let query =
        Query { collection: PARTITION.collection, shards: shard_set(&[0]), read: Read::Rows(read) };
    let fault = group.view().query(&query).unwrap_err();
    assert!(fault.to_string().contains("HISTORY-1"), "{fault}");
    assert!(!group.verify().is_sound());
}

#[test]
fn a_move_that_spans_the_end_of_an_upgrade_keeps_both_kinds_of_changes() {
    let mut cluster = Cluster::new();
    cluster.step_rows = 20;
    let write_all = || puts((0..20).map(|number| number.to_string()));
    cluster.group(1).format = KeepingIds;
    cluster.write(0, 1, write_all());

    let id = cluster.meta.begin("0", 2).unwrap();
    while cluster.view(2).side(id).unwrap().is_none_or(|side| side.cursor.row[..] != [0xff]) {
        assert!(cluster.step());
    }
    assert_eq!(cluster.stage(1, id), Some(Stage::Sending));
    cluster.groups.values_mut().for_each(|group| group.format = Chaining);
    for _ in 0..3 {
        cluster.write(0, 1, write_all());
    }
    let events = watch(&cluster.view(1), &[0], 1, 1).unwrap();

    cluster.settle();
    assert_eq!(watch(&cluster.view(2), &[0], 1, 1).unwrap(), events);
    assert_eq!(stored(&cluster.view(2), 0, 1), [20, 1, 80, 20, 0, 0, 0]);

    cluster.write(0, 1, TRIM_ALL);
    assert_eq!(stored(&cluster.view(2), 0, 1), [20, 1, 20, 0, 0, 0, 0]);
    cluster.check();
    cluster.groups.values_mut().for_each(Harness::assert_reproducible);
}

#[test]
fn the_bytes_of_chained_changes_never_change() {
    let mut group = chaining();
    group.act(set("a", "v"));
    let view = group.view();
    let row_key = key::row(PARTITION.shard, PARTITION.collection, b"a");
    let replaced = hex::encode(view.rows.stored(&view.txn, &row_key).unwrap().unwrap());
    drop(view);
    group.act(txn([put("b", ""), put("a", "w")].map(|put| write_op(put, Lifetime::Forever))));

    let [one, two, three, now] = [1, 2, 3, 1_000_000].map(|number| format!("{number:016x}"));
    let expected = [
        format!("{two} fffe 61: 0000 0000 {now} 01 00 01 {two} {one} 00 00000001 76"),
        format!("{three} fffe 61: 0001 003a {replaced} {now} 01 00 01 {two} {two} 00 00000001 77"),
        format!("{three} fffe 62: 0000 0000 {now} 01 00 01 {three} {one} 00 00000000"),
    ];

    let view = group.view();
    let rows = view.reader(PARTITION).range(RowKind::Change, b"", None).unwrap().flatten();
    let found = rows.map(|(key, row)| format!("{}:{}", hex::encode(key), hex::encode(row.value)));
    assert_eq!(Vec::from_iter(found), expected.map(|text| text.replace(' ', "")));
}
