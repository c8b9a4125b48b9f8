//! Tests of pushes and numeric comparisons.

use api::action::Action;
use api::limits::TXN_OPS_MAX;
use api::row::{KeyRange, Lifetime};
use api::txn::{Compare, Operand, Push, Relation, Txn, TxnOp, TxnOutcome};
use api::{Outcome, Verdict};
use bytes::Bytes;

use super::{grant, lease, leased, put, set, txn, write, write_op};
use crate::cost;
use crate::data::tests::harness::Harness;

const FIRST: &str = "q/00000000000000000001";
const SECOND: &str = "q/00000000000000000002";

fn push(key: impl Into<Bytes>, count: usize, lifetime: Lifetime) -> TxnOp {
    TxnOp::Push(Push { key: key.into(), values: vec!["v".into(); count], lifetime })
}

#[test]
fn only_the_entries_of_a_push_get_its_lifetime() {
    let mut group = Harness::serving(&[0]);
    group.act(grant(1, 2_000));

    group.act_all([txn([push("q", 1, Lifetime::Forever)]), txn([push("q", 1, leased(1))])]);

    let rows = group.rows_at(None).unwrap();
    assert_eq!(group.keys(), ["q", FIRST, SECOND]);
    assert_eq!(rows[0].value, "2");
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.lease())), [None, None, Some(lease(1))]);
    group.assert_reproducible();
}

/// TXN-2.
#[test]
fn a_push_never_shares_a_key_with_a_row_or_another_operation() {
    let mut group = Harness::serving(&[0]);
    group.act(set("other", ""));
    let two = || push("q", 2, Lifetime::Forever);
    let taken = Outcome::bare(Verdict::KeyTaken, 2);

    for other in [
        write_op(put(SECOND, ""), Lifetime::Forever),
        push(SECOND, 1, Lifetime::Forever),
        TxnOp::Delete { range: KeyRange::prefix(SECOND.into()), previous: false },
    ] {
        let nested = TxnOp::Txn(Txn { then: vec![other.clone()], ..Txn::default() });
        assert_eq!(group.act(txn([other, two()])), taken);
        assert_eq!(group.act(txn([two(), nested])), taken);
    }
    group.act(set(SECOND, ""));
    assert_eq!(group.act(txn([two()])), taken);
    assert_eq!(group.keys(), ["other", SECOND]);
}

#[test]
fn an_expired_row_does_not_block_a_push() {
    let mut group = Harness::serving(&[0]);
    group.act(write(put(FIRST, "old"), Lifetime::Ttl(5)));
    group.time_ms += 10;

    assert_eq!(group.act(txn([push("q", 1, Lifetime::Forever)])).verdict, Verdict::Done);
    assert_eq!(group.rows_at(None).unwrap()[1].value, "v");
    group.assert_reproducible();
}

#[test]
fn the_counter_of_a_push_is_a_number_that_is_not_negative() {
    let mut group = Harness::serving(&[0]);
    for (counter, verdict) in [
        ("x".to_owned(), Verdict::NotANumber),
        ("-1".to_owned(), Verdict::Overflow),
        ((i64::MAX - 1).to_string(), Verdict::Overflow),
        ((i64::MAX - 2).to_string(), Verdict::Done),
    ] {
        group.act(set("q", counter));
        assert_eq!(group.act(txn([push("q", 2, Lifetime::Forever)])).verdict, verdict);
    }
    assert_eq!(group.keys(), ["q", "q/09223372036854775806", "q/09223372036854775807"]);
}

#[test]
fn the_largest_push_runs_and_costs_as_much_space_as_its_puts() {
    let mut group = Harness::serving(&[0]);
    let key = "k".repeat(Push::KEY_BYTES_MAX);
    let lifetime = Lifetime::Ttl(60_000);
    let puts = (0..TXN_OPS_MAX).map(|n| write_op(put(format!("{key}/{n:020}"), "v"), lifetime));
    let pushed = txn([push(key.clone(), TXN_OPS_MAX, lifetime)]);

    let [of_puts, of_push] = [txn(puts), pushed.clone()].map(|action| {
        assert!(cost::needs_estimate(&action));
        let command = group.request(action);
        cost::keys_cost(&command.action) + group.view().write_cost(&command).unwrap().added_bytes
    });
    assert!(of_push >= of_puts, "{of_push} < {of_puts}");
    assert_eq!(group.act(pushed).verdict, Verdict::Done);
    group.assert_sound();
}

#[test]
fn numbers_compare_by_value_and_other_text_never_does() {
    let mut group = Harness::serving(&[0]);
    group.act_all([set("nine", "9"), set("signed", "+09"), set("debt", "-10"), set("text", "9 ")]);
    for (key, relation, number, holds) in [
        ("nine", Relation::GreaterOrEqual, 10, false),
        ("signed", Relation::Equal, 9, true),
        ("debt", Relation::Less, -9, true),
        ("missing", Relation::Equal, 0, true),
        ("text", Relation::Equal, 9, false),
        ("text", Relation::NotEqual, 9, false),
    ] {
        let range = KeyRange::key(key.into());
        let compare = vec![Compare { range, relation, operand: Operand::Number(number) }];
        let outcome = group.act(Action::Txn(Txn { compare, ..Txn::default() }));
        assert_eq!(TxnOutcome::decode(&outcome).unwrap().succeeded(), holds, "{key} {relation:?}");
    }
}
