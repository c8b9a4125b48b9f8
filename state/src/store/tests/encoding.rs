//! Tests a store whose compressor writes a wrong snapshot.

use super::fixture::{Fixture, log_to};
use crate::snapshot::store::list;
use crate::snapshot::tests::WRONG_AFTER;

/// N4.
#[test]
fn a_wrongly_encoded_snapshot_replaces_no_other_and_the_next_one_is_built() {
    let fixture = Fixture::new();
    let store = fixture.open();
    let log = log_to(30);
    fixture.apply(&store, &log[..10]);
    store.build_snapshot().unwrap();
    fixture.apply(&store, &log[10..20]);
    let last = store.build_snapshot().unwrap();
    let files = list(&fixture.path()).unwrap();
    let expected_bytes = store.expected_snapshot_bytes(1 << 20);
    fixture.apply(&store, &log[20..]);

    WRONG_AFTER.set(Some(usize::try_from(last.bytes()).unwrap() * 3 / 4));
    let fault = store.build_snapshot().unwrap_err();

    assert!(fault.to_string().contains("does not decompress to the state"), "{fault}");
    assert_eq!(list(&fixture.path()).unwrap(), files);
    assert_eq!(store.newest_snapshot().unwrap(), Some(last));
    assert_eq!(store.expected_snapshot_bytes(1 << 20), expected_bytes);
    assert!(fixture.faults.lock().is_empty());

    let next = store.build_snapshot().unwrap();
    assert_eq!(next.header().last_index(), Some(30));
    next.verify_content().unwrap();
    store.close().unwrap();
}
