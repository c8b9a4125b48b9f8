//! The limits of entries, transactions, leases and keys.

use api::limits::{KEY_BYTES_MAX, TXN_OPS_MAX};
use api::service::{Bounds, Range};
use api::{ApplyError, ConfigVersion, Content, RowKind, Verdict};

use super::*;
use crate::data::tests::cluster::Cluster;

const MIB: usize = 1 << 20;
const OVERLOADED: CommandResult = CommandResult::Rejected(ApplyError::Overloaded);

fn rows(group: &Harness) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    group.dump().into_iter().filter(|(table, ..)| matches!(*table, "rows" | "shards")).collect()
}

/// Writes rows of 7 MiB, each in an entry of its own.
fn fill(group: &mut Harness, count: u8, lifetime: Lifetime) {
    for key in 0..count {
        let outcome = group.act(write(put(vec![key], vec![0; 7 * MIB]), lifetime));
        assert_eq!(outcome.verdict, Verdict::Done);
    }
}

#[test]
fn small_appends_to_a_large_value_are_cut_off_within_an_entry() {
    let mut group = Harness::serving(&[0]);
    group.act_all([set("a", vec![0; MIB]), grant(1, 2_000)]);
    let action = write(Operation::append("a".into(), "x".into()), Lifetime::Forever);
    let mut entry = Vec::from_iter((0..1_022).map(|_| group.request(action.clone())));
    entry.push(group.request(Action::Lease(LeaseOp::Renew(lease(1)))));
    entry.push(Command {
        header: group.header(0, 2, &append("a")),
        action: append("a").into(),
        author: None,
    });
    let results = group.apply(&commands(&entry));
    assert!(results[..64].iter().all(|result| *result != OVERLOADED));
    assert!(results[64..1_022].iter().all(|result| *result == OVERLOADED));
    assert!(results[1_022..].iter().all(|it| first(it.clone()).verdict == Verdict::Done));
    assert_eq!(group.revision(), 2 + 64);
    let retried = first(group.command(entry[64].header, action));
    assert_eq!(retried.number, 2 + 65, "a rejected command is not remembered");
}

#[test]
fn a_metered_entry_bounds_a_collection_without_history_and_serves_the_others() {
    let mut group = Harness::serving(&[0]);
    group.put(0, 2, b"a", &vec![0; MIB]);
    group.act(grant(1, 2_000));
    let mut entry = Vec::from_iter((0..100).map(|_| Command {
        header: group.header(0, 2, &append("a")),
        action: append("a").into(),
        author: None,
    }));
    let small = [set("b", "x"), txn([delete_all()]), Action::Lease(LeaseOp::Revoke(lease(1)))];
    entry.extend(small.map(|action| group.request(action)));
    let results = group.apply_metered(&commands(&entry));
    let rejected = (0..results.len()).filter(|number| results[*number] == OVERLOADED);
    assert_eq!(Vec::from_iter(rejected), Vec::from_iter(17..100));
    group.assert_reproducible();
}

#[test]
fn a_metered_entry_runs_no_large_command_after_its_budget() {
    let mut group = Harness::serving(&[0]);
    group.put(0, 2, b"a", &vec![0; 4 * MIB]);
    group.act_all([grant(1, 2_000), write(put("a", vec![0; 2 * MIB]), leased(1))]);
    let renewal = group.renewal(1).unwrap();
    for large in [
        Action::Maintain(Maintenance::Elapse { lease: lease(1), renewal, ms: 2_000 }),
        Action::Lease(LeaseOp::Revoke(lease(1))),
        txn([delete_all()]),
        set("a", ""),
    ] {
        let mut entry = Vec::from_iter((0..4).map(|_| Command {
            header: group.header(0, 2, &append("a")),
            action: append("a").into(),
            author: None,
        }));
        entry.push(group.request(large));
        entry.push(group.request(Action::Lease(LeaseOp::Renew(lease(1)))));
        let results = group.apply_metered(&commands(&entry));
        assert_eq!(results[4], OVERLOADED);
        assert_eq!(first(results[5].clone()).verdict, Verdict::Done);
    }
}

#[test]
fn metered_steps_index_and_sweep_fewer_rows_if_they_are_large() {
    let mut group = Harness::serving(&[0]);
    for key in 0..5 {
        group.put(0, 1, &[key], &vec![key; MIB / 4]);
    }
    let collection = CollectionId(1);
    for is_last in [false, false, true] {
        group.apply_metered(&Content::Index { collection, rows_max: 10 });
        assert_eq!(group.view().is_indexed(collection).unwrap(), is_last);
    }
    group.apply(&Content::Fence { collection, config: ConfigVersion(1) });
    for is_last in [false, false, true] {
        group.apply_metered(&Content::Sweep { collection, rows_max: 10 });
        assert_eq!(group.view().fence(collection).unwrap().unwrap().swept, is_last);
        group.assert_sound();
    }
}

#[test]
fn an_overloaded_entry_starts_no_history() {
    let mut group = Harness::serving(&[0]);
    group.act(set("a", vec![0; 7 * MIB]));
    // A restored collection has rows, but no history until its first command.
    group.put(0, 2, b"a", b"restored");
    let action = write(Operation::append("a".into(), "x".into()), Lifetime::Forever);
    let mut entry = Vec::from_iter((0..10).map(|_| group.request(action.clone())));
    entry.push(Command {
        header: group.header(0, 2, &append("a")),
        action: txn([delete_all()]),
        author: None,
    });
    assert_eq!(group.apply(&commands(&entry)).pop(), Some(OVERLOADED));
}

/// TXN-1.
#[test]
fn a_rejected_transaction_has_no_effect() {
    let mut group = Harness::serving(&[0]);
    group.act_all([set("text", "x"), set("most", i64::MAX.to_string()), Action::Compact(2)]);
    let forever = |operation| write_op(operation, Lifetime::Forever);
    let increment = |key: &'static str| forever(Operation::Increment { key: key.into(), by: 1 });
    let read = |at| TxnOp::Read(RangeRead { revision: Some(at), ..RangeRead::key("a".into()) });
    let long = Operation::Append { key: "text".into(), value: "x".into(), bytes_max: 1 };
    let before = rows(&group);
    for (op, verdict, number) in [
        (increment("text"), Verdict::NotANumber, 0),
        (increment("most"), Verdict::Overflow, 0),
        (forever(long), Verdict::TooLarge, 1),
        (write_op(put("b", ""), leased(7)), Verdict::NoSuchLease, 7),
        (read(1), Verdict::Compacted, 2),
        (read(4), Verdict::FutureRevision, 3),
    ] {
        assert_eq!(group.act(txn([forever(put("a", "")), op])), Outcome::bare(verdict, number));
        assert_eq!(rows(&group), before, "{verdict:?}");
    }
}

/// TXN-1.
#[test]
fn a_transaction_beyond_its_limits_has_no_effect() {
    let mut group = Harness::serving(&[0]);
    let puts = (0..101).map(|it| write_op(put(format!("row {it}"), ""), Lifetime::Forever));
    group.act(txn(puts));
    let too_large = Outcome::bare(Verdict::TooLarge, 0);
    assert_eq!(group.act(txn(vec![delete_all(); TXN_OPS_MAX])), too_large, "101,000 rows");
    fill(&mut group, 10, Lifetime::Forever);
    let revision = group.revision();
    assert_eq!(group.act(txn([delete_all()])), too_large, "70 MiB");
    assert_eq!(
        (group.revision(), group.view().counts(PARTITION.collection).unwrap().rows),
        (revision, 111)
    );
}

#[test]
fn a_transaction_expires_no_more_than_it_may_change() {
    let mut group = Harness::serving(&[0]);
    fill(&mut group, 12, Lifetime::Ttl(1));
    group.time_ms += 1;
    let reads = || txn((0..12).map(|key| TxnOp::Read(RangeRead::key(vec![key].into()))));
    assert_eq!(group.act(reads()), Outcome::bare(Verdict::TooLarge, 0));
    assert_eq!(group.view().counts(PARTITION.collection).unwrap().rows, 3);
    assert_eq!(group.act(reads()).verdict, Verdict::Already);
}

#[test]
fn a_full_lease_binds_no_more_and_can_be_revoked() {
    let mut group = Harness::serving(&[0]);
    group.act(grant(1, 2_000));
    fill(&mut group, 9, leased(1));
    let (full, half) = (Outcome::bare(Verdict::LeaseFull, 1), || vec![0; MIB / 2]);
    assert_eq!(group.act(write(put("a", vec![0; MIB]), leased(1))), full);
    assert_eq!(group.act(txn(["a", "b"].map(|key| write_op(put(key, half()), leased(1))))), full);
    for _ in 0..2 {
        assert_eq!(group.act(write(put("a", half()), leased(1))).verdict, Verdict::Done);
    }
    let grow = write(Operation::append("a".into(), half().into()), Lifetime::Forever);
    assert_eq!(group.act(grow), full);
    group.act(Action::Lease(LeaseOp::Revoke(lease(1))));
    assert_eq!(group.keys().len(), 0);
}

#[test]
fn the_longest_keys_work_with_history_indexes_and_moves() {
    let mut cluster = Cluster::new();
    let key = |last| Bytes::from([vec![0xff; KEY_BYTES_MAX - 1], vec![last]].concat());
    let value = || vec![7; 3_000];
    cluster.write(0, 1, grant(1, 2_000));
    for (last, lifetime) in [(1, leased(1)), (2, Lifetime::Ttl(9)), (0xff, Lifetime::Forever)] {
        assert_eq!(
            cluster.write(0, 1, write(put(key(last), value()), lifetime)).1.verdict,
            Verdict::Done
        );
    }
    for bytes in [KEY_BYTES_MAX + 1, 70_000] {
        assert_eq!(cluster.write(0, 1, set(vec![1; bytes], "")).1.verdict, Verdict::TooLarge);
        cluster.write(0, 1, Action::Maintain(Maintenance::ExpireKey(vec![1; bytes].into())));
    }
    cluster.begin_index(1);
    cluster.settle();
    cluster.shift("0", 2);
    let group = cluster.group(2);
    assert_eq!(group.scan_all(1, &Range::Values(Bounds::default()), 1).len(), 3);
    assert_eq!(group.scan_all(1, &Range::Keys(Bounds::default()), 1).len(), 3);
    assert_eq!(group.act(txn([delete_all()])).number, 5);
    assert_eq!(group.rows_at(Some(4)).unwrap().len(), 3);
    for (range, count) in
        [(KeyRange::default().after(&key(1)), 2), (KeyRange::key(vec![0xff; 5_000].into()), 0)]
    {
        let found = group.query(Read::Count { range, revision: Some(4) }).unwrap().found;
        assert_eq!(found, ReadOutput::Count(count));
    }
    assert_eq!(group.events(1).unwrap().len(), 6);
    group.act(TRIM_ALL);
    group.assert_reproducible();
}

#[test]
fn commands_for_the_wrong_layout_or_a_system_id_cause_no_fault() {
    let mut group = Harness::serving(&[0]);
    group.act(START_HISTORY);
    let revoke = Action::Lease(LeaseOp::Revoke(lease(1)));
    let bound = write(put("a", ""), leased(1));
    for action in [grant(1, 9), bound, txn([delete_all()]), Action::Compact(1), revoke, TRIM_ALL] {
        group.act(action.clone());
        let mut header = group.request(action.clone()).header;
        header.collection = header.collection.with_kind(RowKind::Lease);
        assert_eq!(group.command(header, action), CommandResult::Rejected(ApplyError::Dropping));
        group.assert_sound();
    }
}

#[test]
fn a_query_with_too_many_operations_is_rejected() {
    let group = Harness::serving(&[0]);
    let txn = Txn { then: vec![delete_all(); 70_000], ..Txn::default() };
    assert_eq!(group.query(Read::Txn { txn, outcome: None }), Err(QueryError::TooLarge));
}

#[test]
fn an_interrupt_stops_a_count_of_present_or_past_rows() {
    let mut group = Harness::serving(&[0]);
    let puts = || (0..100).map(|key| write_op(put(vec![key], ""), Lifetime::Forever));
    let past = group.act(txn(puts())).number;
    group.act(txn(puts()));
    for revision in [None, Some(past)] {
        let interrupt = crate::Interrupt::after(2_000);
        let view = group.view().with_interrupt(Some(&interrupt));
        let read = Read::Count { range: KeyRange::default().after(&[50]), revision };
        let found = query(&view, &[0], 1, read).unwrap().found;
        assert!(interrupt.has_fired() && matches!(found, ReadOutput::Count(..10)), "{found:?}");
    }
}

#[test]
fn the_previous_rows_of_the_largest_delete_can_be_read() {
    let mut group = Harness::serving(&[0]);
    fill(&mut group, 9, Lifetime::Forever);
    let delete = TxnOp::Delete { range: KeyRange::default(), previous: true };
    let txn = Txn { then: vec![delete], ..Txn::default() };
    let outcome = api::txn::TxnOutcome::decode(&group.act(Action::Txn(txn.clone()))).unwrap();
    let found = group.query(Read::Txn { txn, outcome: Some(outcome) }).unwrap().found;
    assert!(matches!(found, ReadOutput::Txn(done) if done.results[0].size() > 63 * MIB));
}
