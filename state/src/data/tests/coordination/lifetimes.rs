//! TTLs and leases.

use api::Verdict;
use api::watch::{Cause, EventKind};

use super::*;

fn hashed(operation: Operation, ttl_ms: u64) -> Action {
    Action::Write { operation, lifetime: Lifetime::Ttl(ttl_ms), ordered: false }
}

fn next_expiry(group: &Harness) -> Option<u64> {
    group.view().summary().expiries().next().map(|(expiry_ms, _)| expiry_ms - group.time_ms)
}

/// TTL-1.
#[test]
fn a_put_replaces_the_ttl_and_an_append_keeps_it() {
    let mut group = Harness::serving(&[0]);
    let by_value = || Operation::PutValue { key: "a".into(), value: "1".into() };
    let steps = [
        (hashed(append("a"), 50), Some(50)),
        (hashed(append("a"), 70), Some(50)),
        (append("a").into(), Some(50)),
        (hashed(put("a", "1"), 90), Some(90)),
        (put("a", "1").into(), None),
        (hashed(Operation::Increment { key: "a".into(), by: 0 }, 20), None),
        (hashed(by_value(), 30), Some(30)),
        (by_value().into(), None),
    ];
    for (action, ttl_ms) in steps {
        assert_eq!(group.act(action.clone()).verdict, Verdict::Done);
        assert_eq!(group.get(0, 1, b"a").unwrap().unwrap().ttl_ms, ttl_ms, "{action:?}");
        assert_eq!(next_expiry(&group), ttl_ms);
        group.assert_sound();
    }
}

/// TTL-2.
#[test]
fn a_row_expires_exactly_at_its_time_for_every_command_that_names_it() {
    let read = Txn { then: vec![TxnOp::Read(RangeRead::key("a".into()))], ..Txn::default() };
    let absent = Operation::Delete { key: "a".into(), condition: Condition::Absent };
    let by_key = Action::Maintain(Maintenance::ExpireKey("a".into()));
    for action in [EXPIRE, by_key, Action::Txn(read.clone()), write(absent, Lifetime::Forever)] {
        let mut group = Harness::serving(&[0]);
        group.act(write(put("a", "1"), Lifetime::Ttl(100)));
        group.time_ms += 99;
        group.act(action.clone());
        assert_eq!(group.keys(), ["a"], "{action:?}");
        group.time_ms += 1;
        group.act(txn([]));
        assert_eq!(group.keys(), ["a"], "only a log entry that names it deletes it");
        let evaluated = group.query(Read::Txn { txn: read.clone(), outcome: None });
        assert_eq!(evaluated, Err(QueryError::Due));
        group.act(action.clone());
        assert_eq!(group.events(2).unwrap()[0].kind, EventKind::Delete(Cause::Ttl), "{action:?}");
        assert_eq!((group.keys().len(), next_expiry(&group)), (0, None));
    }
}

#[test]
fn the_expiry_steps_of_one_entry_share_a_budget() {
    let mut group = Harness::serving(&[0]);
    for thousand in 0..3 {
        group.act_all((0..1_000).map(|it| hashed(put(format!("{thousand} {it}"), ""), 1)));
    }
    group.time_ms += 1;
    group.act_all([EXPIRE; 3]);
    assert_eq!(group.view().counts(PARTITION.collection).unwrap().rows, 1_000);
    group.act(EXPIRE);
    assert_eq!(group.verify().total.rows, 0);
}

/// LEASE-1.
#[test]
fn a_lease_ends_with_exactly_its_rows_in_one_revision() {
    let mut group = Harness::serving(&[0]);
    assert_eq!(group.act(write(put("a", ""), leased(1))), Outcome::bare(Verdict::NoSuchLease, 1));
    group.act_all([grant(1, 2_000), grant(2, 2_000)]);
    group.act_all(["d", "c", "b", "a"].map(|key| write(put(key, ""), leased(1))));
    group.act_all([set("b", ""), write(put("c", ""), leased(2)), write(append("d"), leased(2))]);
    group.assert_reproducible();
    let before = group.revision();
    group.act(Action::Lease(LeaseOp::Revoke(lease(1))));
    let events = group.events(before).unwrap().into_iter();
    let expected =
        ["a", "d"].map(|key| (Bytes::from(key), before + 1, EventKind::Delete(Cause::Lease)));
    assert_eq!(Vec::from_iter(events.map(|it| (it.row.key, it.row.version, it.kind))), expected);
    assert_eq!(group.keys(), ["b", "c"]);
    group.assert_reproducible();
}

#[test]
fn a_scoped_revocation_sees_a_row_that_was_bound_in_the_same_entry() {
    let mut group = Harness::serving(&[0]);
    let scope = api::action::Scope { prefixes: vec!["a/".into(), "c/".into()] };
    let revoke = Action::Lease(LeaseOp::RevokeWithin { id: lease(1), scope });
    group.act_all([grant(1, 2_000), write(put("a/1", ""), leased(1))]);
    group.act_all([write(put("b/1", ""), leased(1)), revoke.clone()]);
    assert_eq!(group.act(revoke.clone()), Outcome::bare(Verdict::Conflict, 1));
    assert_eq!(group.keys(), ["a/1", "b/1"]);
    group.act_all([set("b/1", ""), revoke]);
    assert_eq!(group.keys(), ["b/1"]);
    group.assert_reproducible();
}

/// LEASE-2.
#[test]
fn time_is_subtracted_once_and_only_from_the_renewal_that_was_timed() {
    let mut group = Harness::serving(&[0]);
    group.act(grant(1, 2_000));
    let granted = group.renewal(1).unwrap();
    group.act(write(put("a", ""), leased(1)));
    assert_eq!(group.renewal(1), Some(granted), "binding a row is no renewal");

    let renew = group.request(Action::Lease(LeaseOp::Renew(lease(1))));
    first(group.command(renew.header, renew.action.clone()));
    let once = group.renewal(1).unwrap();
    first(group.command(renew.header, renew.action));
    let twice = group.renewal(1).unwrap();
    group.act_all([elapse(1, granted, 2_000), elapse(1, once, 2_000)]);
    group.act_all([elapse(1, twice, 1_999), elapse(1, twice, 1_999)]);
    assert_eq!(group.keys(), ["a"]);

    let last = group.renewal(1).unwrap();
    group.act(elapse(1, last, 1));
    assert_eq!((group.keys().len(), group.renewal(1)), (0, None));
    group.act_all([grant(1, 2_000), elapse(1, last, 2_000), elapse(1, granted, 2_000)]);
    assert!(group.renewal(1).is_some(), "a timer outlived its lease");
}

#[test]
fn each_renewal_is_reported_once_and_all_again_after_a_reload() {
    let (mut group, mut cursor) = (Harness::serving(&[0]), RenewalCursor::default());
    let mut renewed = |group: &Harness| {
        let renewed = group.view().summary().renewed(&mut cursor);
        Vec::from_iter(renewed.into_iter().map(|((.., id), _)| id.get()))
    };
    group.act_all([grant(2, 2_000), grant(1, 2_000)]);
    assert_eq!(renewed(&group), [2, 1]);
    group.act_all([write(put("a", ""), leased(1)), Action::Lease(LeaseOp::Renew(lease(2)))]);
    assert_eq!(renewed(&group), [2]);
    assert_eq!(renewed(&group), [0_u64; 0]);
    group.reopen();
    assert_eq!(renewed(&group), [1, 2]);
}

#[test]
fn a_lease_without_time_is_not_granted() {
    let mut group = Harness::serving(&[0]);
    assert_eq!(group.act(grant(1, 0)), Outcome::bare(Verdict::NoSuchLease, 1));
    assert_eq!(group.renewal(1), None);
    group.assert_sound();
}

#[test]
fn extreme_times_cause_no_fault() {
    let mut group = Harness::serving(&[0]);
    group.act_all([hashed(put("a", ""), 0), hashed(put("b", ""), u64::MAX), EXPIRE]);
    assert_eq!(group.keys(), ["b"]);
    group.assert_sound();
    group.time_ms = u64::MAX;
    group.act(EXPIRE);
    assert_eq!(group.keys().len(), 0);
}
