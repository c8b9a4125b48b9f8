//! The estimates of disk space, compared with the growth of a real file.

use xxhash_rust::xxh3::xxh3_64;

use space::DeleteCost;

use super::*;
use crate::data::cost::UnappliedValues;

const ROWS: u64 = 2_000;

fn random_key(number: u64, bytes: usize) -> String {
    format!("{:k<bytes$x}", xxh3_64(&number.to_be_bytes()))
}

/// Stores rows in random order, and trims their history.
fn with_rows(key_bytes: usize, value_bytes: usize, lifetime: Lifetime) -> Harness {
    let mut group = Harness::serving(&[0]);
    group.act(grant(1, 60_000));
    let row = |number| write_op(put(random_key(number, key_bytes), vec![0; value_bytes]), lifetime);
    for first in (0..ROWS).step_by(500) {
        let request = group.request(txn((first..first + 500).map(row)));
        group.apply_metered(&commands(&[request]));
        group.act(TRIM_ALL);
    }
    group.install_copy();
    group
}

fn cost(group: &mut Harness, action: Action) -> Option<DeleteCost> {
    let command = group.request(action);
    group.view().delete_cost(&command, u64::MAX).unwrap()
}

#[test]
fn the_estimate_of_a_large_delete_covers_the_growth_of_the_file() {
    for (key_bytes, value_bytes) in [(16, 10), (16, 1_000), (500, 0), (1_500, 0), (100, 5_000)] {
        let revoke = Action::Lease(LeaseOp::Revoke(lease(1)));
        for (lifetime, delete) in [(Lifetime::Forever, txn([delete_all()])), (leased(1), revoke)] {
            let mut group = with_rows(key_bytes, value_bytes, lifetime);
            let estimate = cost(&mut group, delete.clone()).unwrap().bytes;
            let before = group.file_bytes();
            group.act(delete);

            let growth = group.file_bytes() - before;
            let case = format!("{key_bytes}, {value_bytes}, {lifetime:?}: {growth} of {estimate}");
            assert!(group.keys().is_empty(), "{case}");
            assert!(growth <= estimate && estimate <= 8 * growth, "{case}");
        }
    }
}

#[test]
fn the_estimate_of_a_transaction_covers_the_pages_that_its_short_writes_copy() {
    for (key_bytes, value_bytes) in [(16, 500), (1_500, 0), (100, 5_000)] {
        let mut group = with_rows(key_bytes, value_bytes, Lifetime::Forever);
        let row = |number| write_op(put(random_key(number, key_bytes), ""), Lifetime::Forever);
        // Half of these rows are new.
        let writes = txn((0..2 * ROWS).step_by(10).map(row));
        let request = group.request(writes);
        let cost = group.view().write_cost(&request).unwrap();
        let estimate = cost.added_bytes + cost.copied_bytes;
        let before = group.file_bytes();
        group.apply_metered(&commands(&[request]));

        let growth = group.file_bytes() - before;
        let case = format!("{key_bytes}, {value_bytes}: {growth} of {estimate}");
        assert!(growth <= estimate && estimate <= 8 * growth, "{case}");
    }
}

#[test]
fn only_a_delete_of_several_rows_is_divisible() {
    let mut group = with_rows(16, 10, leased(1));
    let renewal = group.renewal(1).unwrap();
    let one = Operation::Delete { key: "missing".into(), condition: Condition::Always };
    for (action, is_divisible) in [
        (txn([delete_all()]), Some(true)),
        (write(one, Lifetime::Forever), Some(false)),
        (EXPIRE, Some(false)),
        (elapse(1, renewal, 60_000), Some(false)),
        (elapse(1, renewal, 59_999), None),
        (elapse(1, renewal + 1, 60_000), None),
        (set("a", "1"), None),
        (TRIM_ALL, None),
    ] {
        let found = cost(&mut group, action.clone()).map(|cost| cost.is_divisible);
        assert_eq!(found, is_divisible, "{action:?}");
    }
}

#[test]
fn the_largest_lease_is_known_after_a_restart_and_forgotten_at_its_end() {
    let mut group = with_rows(100, 0, leased(1));
    let revoke = Action::Lease(LeaseOp::Revoke(lease(1)));
    let expected = cost(&mut group, revoke.clone()).unwrap().bytes;
    assert_eq!(group.view().lease_end_bytes().unwrap(), expected);

    group.act(revoke);
    assert_eq!(group.view().lease_end_bytes().unwrap(), 0);
}

#[test]
fn an_append_is_charged_for_a_value_until_that_is_applied_or_replaced() {
    let mut group = Harness::serving(&[0]);
    let mut request = |operation| group.request(txn([write_op(operation, Lifetime::Forever)]));
    let long = request(put("a", vec![0; 1_000]));
    let short = request(put("a", "1"));
    let append =
        request(Operation::Append { key: "a".into(), value: "x".into(), bytes_max: 9_999 });

    let state = group.view();
    let mut unapplied = UnappliedValues::default();
    let commands = [&long, &append, &append, &short, &append, &long];
    assert_eq!(
        commands.map(|command| unapplied.record(&state, 1, command)),
        [0, 2_000, 2_002, 0, 0, 0]
    );

    unapplied.forget_up_to(1);
    assert_eq!(unapplied.record(&state, 2, &append), 0);
}

#[test]
fn an_append_in_both_branches_is_charged_once() {
    let mut group = Harness::serving(&[0]);
    let long = group.request(txn([write_op(put("a", vec![0; 1_000]), Lifetime::Forever)]));
    let append = Operation::Append { key: "a".into(), value: "x".into(), bytes_max: 9_999 };
    let branch = vec![write_op(append, Lifetime::Forever)];
    let both = Txn { compare: Vec::new(), then: branch.clone(), otherwise: branch };
    let both = group.request(txn([TxnOp::Txn(both)]));

    let state = group.view();
    let mut unapplied = UnappliedValues::default();
    assert_eq!([&long, &both].map(|command| unapplied.record(&state, 1, command)), [0, 2_000]);
}

#[test]
fn a_put_in_one_branch_neither_hides_nor_adds_a_value_for_the_other() {
    let mut group = Harness::serving(&[0]);
    let mut put_or_append = |bytes| {
        let append = Operation::Append { key: "a".into(), value: "x".into(), bytes_max: 9_999 };
        let then = vec![write_op(put("a", vec![0; bytes]), Lifetime::Forever)];
        let otherwise = vec![write_op(append, Lifetime::Forever)];
        group.request(txn([TxnOp::Txn(Txn { compare: Vec::new(), then, otherwise })]))
    };
    let commands = [put_or_append(1_000), put_or_append(1), put_or_append(1)];

    let state = group.view();
    let mut unapplied = UnappliedValues::default();
    assert_eq!(commands.map(|command| unapplied.record(&state, 1, &command)), [0, 2_000, 2_002]);
}
