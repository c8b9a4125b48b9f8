//! Revisions, history and watch positions, within a group and across moves.

use api::query::QueryError;
use api::row::Lifetime;
use api::watch::{Cause, EventKind};
use api::{CollectionId, RowKind, ShardId, Verdict};

use super::*;
use crate::data::moves::Stage;
use crate::data::tests::cluster::{Cluster, delete};
use crate::format::change::COPIED_BYTES_MAX;
use crate::format::key::Partition;

pub(super) fn stored(view: &View, shard: u16, collection: u32) -> [u64; 7] {
    let count = |kind| view.shard_counts(ShardId(shard), CollectionId(collection).with_kind(kind));
    RowKind::ALL.map(|kind| count(kind).unwrap().rows)
}

/// HISTORY-1.
#[test]
fn every_change_is_recorded_while_there_is_a_metadata_row() {
    let mut group = Harness::serving(&[0]);
    group.act(put("a", "0").into());
    assert_eq!(group.events(0), Err(QueryError::NoHistory));
    group.act(START_HISTORY);
    group.act(put("a", "1").into());
    group.act(delete("a").into());
    group.act(delete("a").into());
    assert_eq!(stored(&group.view(), 0, 1), [0, 1, 2, 2, 0, 0, 0]);
    let events = group.events(2).unwrap().into_iter();
    let events =
        events.map(|it| (it.kind, it.row.version, it.row.value, it.previous.unwrap().value));
    let expected = [
        (EventKind::Put, 3, Bytes::from("1"), Bytes::from("0")),
        (EventKind::Delete(Cause::Client), 4, Bytes::new(), Bytes::from("1")),
    ];
    assert_eq!(Vec::from_iter(events), expected);
    assert_eq!(group.events(1), Err(QueryError::Compacted { oldest: 2 }));

    group.act(STOP_HISTORY);
    group.act(put("a", "2").into());
    assert_eq!(stored(&group.view(), 0, 1), [1, 0, 2, 2, 0, 0, 0]);
    group.act(Action::Maintain(Maintenance::Trim { before_ms: 0, through: 0 }));
    assert_eq!(stored(&group.view(), 0, 1), [1, 0, 0, 0, 0, 0, 0]);
    group.assert_reproducible();
}

#[test]
fn compacted_changes_are_retained_until_they_are_trimmed() {
    let mut group = Harness::serving(&[0]);
    let [first, _, last] = ["1", "2", "3"].map(|value| group.act(set("k", value)).number);
    let retained = |group: &mut Harness| {
        let after = Some(Positions::uniform(shard_set(&[0]), first - 1));
        let read = Read::RetainedChanges { range: KeyRange::default(), after, previous: true };
        query(&group.view(), &[0], 1, read).map(|reply| reply.found)
    };
    let events = group.events(first - 1).unwrap();
    group.act(Action::Compact(last));
    assert_eq!(group.events(first - 1), Err(QueryError::Compacted { oldest: last }));
    assert_eq!(
        retained(&mut group),
        Ok(ReadOutput::Changes { events, position: last, more: false })
    );
    group.act(TRIM_ALL);
    assert_eq!(retained(&mut group), Err(QueryError::Compacted { oldest: last }));
}

/// HISTORY-2.
#[test]
fn a_partly_trimmed_revision_cannot_be_watched_and_the_newest_stays() {
    let mut group = Harness::serving(&[0]);
    for thousand in 0..3 {
        let key = |number| format!("{thousand}{number:03}");
        let count = if thousand == 0 { 500 } else { 1_000 };
        group.act(txn((0..count).map(|it| write_op(put(key(it), ""), Lifetime::Forever))));
    }
    assert_eq!(group.act(set("0000", "new")).number, 5);
    group.act(TRIM_ALL);
    assert_eq!(stored(&group.view(), 0, 1)[2..4], [501, 501], "half of revision 4 is left");
    assert_eq!(group.events(3), Err(QueryError::Compacted { oldest: 4 }));
    assert_eq!(group.rows_at(Some(3)), Err(QueryError::Compacted { oldest: 4 }));
    group.act(TRIM_ALL);
    group.act(TRIM_ALL);
    assert_eq!(stored(&group.view(), 0, 1)[2..4], [1, 1]);
    assert_eq!(group.events(4).unwrap()[0].row.value, "new");
    assert_eq!(group.rows_at(Some(4)).unwrap()[0].value, "");
    group.assert_sound();
}

#[test]
fn discarding_the_newest_revision_keeps_current_reads_and_watches() {
    let mut group = Harness::serving(&[0]);
    group.act(set("a", "1"));
    assert_eq!(group.act(set("a", "2")).number, 3);
    group.act(Action::Maintain(Maintenance::DiscardHistory(u64::MAX)));
    group.act(TRIM_ALL);
    assert_eq!(stored(&group.view(), 0, 1)[2..4], [0, 0]);
    assert_eq!(group.events(2), Err(QueryError::Compacted { oldest: 3 }));
    assert_eq!(group.events(3), Ok(Vec::new()));
    group.act(set("a", "3"));
    assert_eq!(group.rows_at(Some(3)).unwrap()[0].value, "2");
    assert_eq!(group.events(3).unwrap()[0].row.value, "3");
    group.assert_sound();
}

/// HISTORY-3.
#[test]
fn only_a_change_of_user_rows_advances_the_revision() {
    let mut group = Harness::serving(&[0]);
    assert_eq!(group.act(set("a", "1")).number, 2);
    group.put(0, 2, b"other collection", b"");
    let renew = Action::Lease(LeaseOp::Renew(lease(1)));
    let missing = write(delete("b"), Lifetime::Forever);
    let revoke = Action::Lease(LeaseOp::Revoke(lease(1)));
    let idle =
        [grant(1, 2_000), renew, revoke, missing, txn([]), Action::Compact(2), TRIM_ALL, EXPIRE];
    for action in idle.into_iter().chain([STOP_HISTORY, START_HISTORY]) {
        group.act(action.clone());
        assert_eq!(group.revision(), 2, "{action:?}");
    }
    assert_eq!(group.act(set("a", "2")).number, 3);
    group.assert_reproducible();
}

#[test]
fn a_watcher_of_a_dropped_collection_cannot_resume_in_its_successor() {
    let mut cluster = Cluster::new();
    let revision = cluster.write(0, 1, set("a", "1")).1.number;
    cluster.begin_drop("books");
    cluster.settle();
    assert_eq!(watch(&cluster.view(1), &[0], 1, revision), Err(QueryError::Dropping));
    let id = cluster.create("books");
    assert_eq!(cluster.write(0, id, set("b", "1")).1.number, revision + 3);
    let oldest = revision + 2;
    assert_eq!(watch(&cluster.view(1), &[0], id, revision), Err(QueryError::Compacted { oldest }));
}

/// Gives a watcher of shard 0 a position far above that shard's own sequence.
fn watched() -> (Cluster, u64) {
    let mut cluster = Cluster::new();
    cluster.write(0, 1, START_HISTORY);
    cluster.write_all(1, (0..100).map(|_| append("busy")));
    let (_, position, _) = watch(&cluster.view(1), &[0], 1, 1).unwrap();
    assert_eq!(position, 100);
    (cluster, position)
}

/// WATCH-1.
#[test]
fn a_freeze_raises_the_sequence_above_every_position() {
    let (mut cluster, position) = watched();
    cluster.shift("0", 2);
    let version = cluster.write(0, 1, put("a", "1")).1.number;
    let (events, ..) = watch(&cluster.view(2), &[0], 1, position).unwrap();
    assert_eq!(Vec::from_iter(events.iter().map(|event| event.row.version)), [version]);
}

/// WATCH-1.
#[test]
fn a_position_from_before_a_gap_in_history_is_rejected_after_a_move() {
    let (mut cluster, position) = watched();
    cluster.write(0, 1, STOP_HISTORY);
    cluster.shift("0", 2);
    cluster.write(0, 1, put("a", "unrecorded"));
    cluster.write(0, 1, START_HISTORY);
    let resumed = watch(&cluster.view(2), &[0], 1, position);
    assert!(matches!(resumed, Err(QueryError::Compacted { .. })), "{resumed:?}");
}

/// WATCH-1.
#[test]
fn pages_of_several_shards_have_every_change_once_and_in_order() {
    let mut cluster = Cluster::new();
    cluster.write(0, 1, START_HISTORY);
    cluster.write(1, 1, START_HISTORY);
    let mut write =
        |number: u16| cluster.write(number % 2, 1, put("a", vec![0; 200 << 10])).1.number;
    let versions = Vec::from_iter((0..9).map(&mut write));
    let (mut position, mut more, mut pages) = (2, true, Vec::new());
    while more {
        let events;
        (events, position, more) = watch(&cluster.view(1), &[0, 1], 1, position).unwrap();
        pages.push(Vec::from_iter(events.iter().map(|event| event.row.version)));
    }
    assert!(pages.len() > 2, "{pages:?}");
    assert_eq!(pages.concat(), versions);
}

#[test]
fn a_page_never_ends_within_a_revision() {
    let mut group = Harness::serving(&[0]);
    let large = |key| write_op(put(key, vec![0; 600 << 10]), Lifetime::Forever);
    group.act(txn(["c", "a", "b"].map(large)));
    group.act(set("d", ""));
    let (events, position, more) = watch(&group.view(), &[0], 1, 1).unwrap();
    assert_eq!(Vec::from_iter(events.into_iter().map(|event| event.row.key)), ["c", "a", "b"]);
    assert_eq!((position, more), (2, true));
}

#[test]
fn a_command_that_changes_many_rows_during_a_move_loses_none() {
    let mut cluster = Cluster::new();
    cluster.step_rows = 20;
    let puts = |lifetime| txn((0..20).map(move |it| write_op(put(format!("{it}"), "v"), lifetime)));
    cluster.write(0, 1, grant(1, 2_000));
    cluster.write(0, 1, puts(Lifetime::Ttl(1_000)));
    let id = cluster.meta.begin("0", 2).unwrap();
    while cluster.view(2).side(id).unwrap().is_none_or(|side| side.cursor.row[..] != [0xff]) {
        assert!(cluster.step());
    }
    assert_eq!(cluster.stage(1, id), Some(Stage::Sending));
    let ran = cluster.write(0, 1, puts(leased(1)));
    let events = watch(&cluster.view(1), &[0], 1, 1).unwrap();
    cluster.settle();
    cluster.check();
    assert_eq!(watch(&cluster.view(2), &[0], 1, 1).unwrap(), events);
    assert_eq!(stored(&cluster.view(2), 0, 1), [20, 1, 40, 40, 0, 1, 20]);
    assert_eq!(stored(&cluster.view(1), 0, 1), [0; 7]);
    cluster.assert_replayed(&ran);
    cluster.groups.values_mut().for_each(Harness::assert_reproducible);
}

#[test]
fn a_sweep_deletes_all_kinds_of_rows() {
    let mut cluster = Cluster::new();
    for action in
        [grant(1, 2_000), write(put("a", ""), leased(1)), write(put("b", ""), Lifetime::Ttl(9))]
    {
        assert_eq!(cluster.write(0, 1, action).1.verdict, Verdict::Done);
    }
    assert_eq!(stored(&cluster.view(1), 0, 1), [2, 1, 2, 2, 1, 1, 1]);
    cluster.begin_drop("books");
    while cluster.step() {
        cluster.check();
    }
    assert_eq!(cluster.stored(), [0, 0]);
    let view = cluster.view(1);
    let summary = view.summary();
    assert_eq!((summary.recording().count(), summary.oldest_changes().count()), (0, 0));
    assert_eq!((summary.expiries().count(), summary.lease_count()), (0, 0));
}

#[test]
fn the_work_of_a_read_or_a_step_does_not_grow_with_history() {
    let work = |rounds: u64| {
        let mut group = Harness::serving(&[0]);
        group.act(write(put("due", ""), Lifetime::Ttl(1)));
        for round in 0..rounds {
            let key = |it| if it < 5 { format!("{it}") } else { format!("other {round} {it}") };
            group.act_all((0..10).map(|it| write(put(key(it), ""), Lifetime::Ttl(1_000))));
        }
        group.time_ms += 1;
        let range = KeyRange { start: "0".into(), end: Some("5".into()) };
        let past = RangeRead { range, revision: Some(12), limit: 5, keys_only: false };
        let recent = group.revision() - 10;
        let trim = Action::Maintain(Maintenance::Trim { before_ms: u64::MAX, through: 12 });
        [
            rows_opened(|| drop(group.query(Read::Rows(past.clone())).unwrap())),
            rows_opened(|| assert_eq!(group.events(recent).unwrap().len(), 10)),
            rows_opened(|| drop(group.act(trim.clone()))),
            rows_opened(|| drop(group.act(EXPIRE))),
        ]
    };
    let (short, long) = (work(10), work(100));
    assert!(short.iter().all(|rows| *rows > 0), "{short:?}");
    assert_eq!(short, long, "rows opened by a past read, a watch page, a trim and an expiry");
}

/// Every contender of a lock has a new key, and reads the queue at the revision at which it joined.
#[test]
fn the_work_of_a_recent_read_does_not_grow_with_the_keys_that_were_deleted_before() {
    let work = |deleted: u32, later: u32| {
        let mut group = Harness::serving(&[0]);
        group.act_all((0..deleted).map(|it| set(format!("{it:03}"), "")));
        group.act(txn([delete_all()]));
        group.act_all(["000", "050", "x", "y", "z"].map(|key| set(key, "then")));
        let (revision, expected) = (group.revision(), group.rows_at(None));
        group.act_all((0..later).map(|_| set("new", "")));
        group.act_all(["000", "050", "y"].map(|key| write(delete(key), Lifetime::Forever)));
        group.act(set("x", "now"));
        rows_opened(|| assert_eq!(group.rows_at(Some(revision)), expected))
    };
    for later in [0, 20, 300] {
        assert_eq!(work(100, later), work(1_000, later), "with {later} later changes");
    }
}

#[test]
fn a_watch_looks_up_only_the_values_that_are_too_long_to_copy() {
    for bytes in [0, COPIED_BYTES_MAX, COPIED_BYTES_MAX + 1] {
        let mut group = Harness::serving(&[0]);
        let values = [1, 2, 3].map(|byte| Bytes::from(vec![byte; bytes]));
        group.act_all(values.clone().map(|value| write(put("a", value), Lifetime::Ttl(9))));
        let expected = [2, 3, 4].map(|it| group.rows_at(Some(it)).unwrap().remove(0));
        let after = Some(Positions::uniform(shard_set(&[0]), 1));
        let read = Read::Changes { range: KeyRange::default(), after, previous: false };
        let opened = rows_opened(|| {
            let ReadOutput::Changes { events, .. } = group.query(read).unwrap().found else {
                panic!()
            };
            assert_eq!(Vec::from_iter(events.into_iter().map(|it| it.row)), expected);
        });
        assert_eq!(opened > 3, bytes > COPIED_BYTES_MAX, "{opened} rows for {bytes} bytes");
        assert_eq!(expected.map(|it| it.value), values);
    }
}

#[test]
fn a_count_reads_only_the_rows_that_changed_since_its_revision() {
    let work = |rows: u64| {
        let mut group = Harness::serving(&[0]);
        group.act_all((0..rows).map(|n| set(format!("k{n:03}"), "old")));
        let first = group.revision();
        let remove = |key| write(delete(key), Lifetime::Forever);
        group.act_all([set("k-new", ""), set("k001", "new"), set("other", "")]);
        group.act_all([remove("k002"), remove("k-new"), set("k002", "")]);
        let counts = [rows, rows + 1, rows + 1, rows + 1, rows, rows - 1, rows];
        rows_opened(|| {
            for (revision, count) in (first..).zip(counts) {
                let range = KeyRange::prefix("k".into());
                let read = Read::Count { range, revision: Some(revision) };
                assert_eq!(group.query(read).unwrap().found, ReadOutput::Count(count));
            }
        })
    };
    assert_eq!(work(20), work(200));
}

#[test]
fn a_watch_seeks_past_a_large_delete_of_other_keys() {
    let work = |others: usize| {
        let mut group = Harness::serving(&[0]);
        let keys = (0..others).flat_map(|n| [format!("a{n}"), format!("z{n}")]);
        group.act_all(keys.chain(["m1".to_owned(), "m2".to_owned()]).map(|key| set(key, "")));
        let after = Some(Positions::uniform(shard_set(&[0]), group.revision()));
        let low = KeyRange { start: "a".into(), end: Some("m2".into()) };
        let ranges = [KeyRange::prefix("z".into()), low];
        group.act(txn(ranges.map(|range| TxnOp::Delete { range, previous: false })));
        group.act(set("m3", ""));
        let start = [&b"m"[..], &[0; 5_000]].concat().into();
        let range = KeyRange { start, end: Some("n".into()) };
        rows_opened(|| {
            let found = group.query(Read::Changes { range, after, previous: false }).unwrap().found;
            let ReadOutput::Changes { events, .. } = found else { panic!("{found:?}") };
            assert_eq!(Vec::from_iter(events.into_iter().map(|event| event.row.key)), ["m1", "m3"]);
        })
    };
    assert_eq!(work(50), work(500));
}

#[test]
fn a_transaction_does_not_check_its_rows_for_expiry_while_none_is_due() {
    let work = |lifetime| {
        let mut group = Harness::serving(&[0]);
        let puts = || txn((0..100).map(|it| write_op(put(vec![it], ""), Lifetime::Forever)));
        group.act_all([puts(), write(put("other", ""), lifetime)]);
        rows_opened(|| drop(group.act(puts())))
    };
    assert_eq!(work(Lifetime::Ttl(1_000)), work(Lifetime::Forever) + 1);
}

#[test]
fn a_transaction_looks_up_each_key_once_and_deletes_it_once() {
    let mut group = Harness::serving(&[0]);
    group.format = api::replay::PayloadFormat::Chaining;
    let puts = || txn((0..100).map(|it| write_op(put(vec![it], ""), Lifetime::Forever)));
    let remove = |range| TxnOp::Delete { range, previous: false };
    let remove_key = |key: u8| remove(KeyRange::key(vec![key].into()));
    group.act(puts());

    assert!(rows_opened(|| drop(group.act(puts()))) < 110);
    // The undo row reads it again.
    assert!(rows_opened(|| drop(group.act(txn((0..90).map(remove_key))))) < 190);

    let rest = KeyRange { start: vec![90].into(), end: Some(vec![95].into()) };
    let after = group.revision();
    group.act(txn([remove_key(90), remove_key(90), remove(rest), remove_key(91), remove_key(99)]));
    let deleted = group.events(after).unwrap().into_iter().map(|event| event.row.key[0]);
    assert_eq!(Vec::from_iter(deleted), [90, 91, 92, 93, 94, 99]);
    group.assert_reproducible();
}

#[test]
fn a_long_history_does_not_put_a_small_busy_collection_into_the_memtable() {
    let mut group = Harness::serving(&[0]);
    let keys = |count| (0..count).rev().map(|key: u8| vec![key]);
    let buffered = |group: &mut Harness, count| {
        for round in 0..2 {
            group.act_all(keys(count).map(|key| set(key, vec![round; 500])));
        }
        let view = group.view();
        let Partition { shard, collection } = PARTITION;
        let row_keys = keys(count).map(|key| crate::format::key::row(shard, collection, &key));
        row_keys.filter(|row_key| view.txn.memtable().is_buffered(row_key)).count()
    };
    for _ in 0..40 {
        group.act_all(keys(100).map(|key| set(key, vec![9; 500])));
    }
    assert_eq!(buffered(&mut group, 2), 2);
    assert!(buffered(&mut group, 100) < 10);
    group.assert_reproducible();
}
