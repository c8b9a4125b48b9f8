//! Tests that a store's memory limit bounds its transactions, and does not affect its content.

use super::data::{log_to, open};
use super::fixture::{Fixture, THIS_BOOT};
use crate::rows::table::Limits;

/// Each of these entries writes a row of 1,000 bytes.
const ENTRIES: usize = 400;

#[test]
fn a_small_limit_splits_a_transaction_and_changes_nothing_else() {
    let apply = |memory_bytes| {
        let fixture = Fixture::new();
        let store = open(&fixture, THIS_BOOT);
        store.limit_memory(memory_bytes);
        let transactions = || store.view().unwrap().txn.base().id();
        let before = transactions();
        let results = fixture.apply(&store, &log_to(ENTRIES as u64 + 1));
        (transactions() - before, (results, crate::tests::dump(&store.view().unwrap())))
    };
    let memory_bytes = 128 << 10;
    let ((whole, expected), (split, found)) = (apply(1 << 30), apply(memory_bytes));
    assert_eq!(whole, 1);
    assert!(split >= ENTRIES * 1_000 / Limits::for_memory(memory_bytes).dirty_bytes, "{split}");
    assert_eq!(found, expected);

    // Every entry outgrows this limit, and ends in a direct transaction.
    assert_eq!(apply(4 << 10).1, expected);
}
