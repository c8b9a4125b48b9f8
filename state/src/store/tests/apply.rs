//! Tests that entries are applied atomically and never ahead of the log, and when their results are
//! returned.

use std::sync::Arc;
use std::time::Duration;

use api::{Payload, Verdict};
use bytes::Bytes;
use openraft::EntryPayload;
use tokio::sync::oneshot;

use super::data;
use super::fixture::{
    FakeLog, Fixture, THIS_BOOT, applied, apply_durably, entry, expected, log_to, membership, shown,
};
use crate::store::Entry;

#[test]
fn applied_entries_are_visible_with_their_position() {
    let fixture = Fixture::new();
    let store = fixture.open();
    assert_eq!(applied(&store), None);
    let results = fixture.apply(&store, &log_to(9));
    assert_eq!(results.len(), 10);
    assert_eq!(results[0].0, vec![]);
    let api::CommandResult::Executed { outcome, replay: false } = &results[2].0[0] else {
        panic!()
    };
    assert_eq!((outcome.verdict, outcome.number), (Verdict::Done, 1));
    assert_eq!(applied(&store), Some(9));
    let (last, stored) = store.position();
    assert_eq!(last, Some(entry(9).log_id));
    assert_eq!(stored.log_id(), &Some(entry(0).log_id));
    assert_eq!(stored.membership(), &membership());
    assert_eq!(store.applied().borrow().group_time_ms, 1_000_009);
    assert_eq!(shown(&store).collections.len(), 7);
}

#[test]
fn a_reopened_state_goes_on_where_it_was() {
    let fixture = Fixture::new();
    let log = log_to(30);
    for chunk in log.chunks(4) {
        let store = fixture.open();
        fixture.apply(&store, chunk);
        store.close().unwrap();
    }
    let store = fixture.open();
    assert_eq!(applied(&store), Some(30));
    assert_eq!(shown(&store), expected(&log));
}

#[test]
fn nothing_is_committed_before_the_log_is_flushed() {
    let mut fixture = Fixture::new();
    fixture.log = FakeLog::flushed_to(3);
    let store = fixture.open();
    fixture.apply(&store, &log_to(3));
    let pending = {
        let store = store.clone();
        fixture.spawn(async move { apply_durably(&store, vec![entry(4), entry(5)]).await })
    };
    std::thread::sleep(Duration::from_millis(100));
    assert!(!pending.is_finished());
    assert_eq!(applied(&store), Some(3));
    assert_eq!(shown(&store), expected(&log_to(3)));
    fixture.log.flush(5);
    fixture.wait(pending).unwrap().unwrap();
    assert_eq!(applied(&store), Some(5));
}

#[test]
fn clients_of_a_data_group_wait_for_a_majority_and_not_for_this_node() {
    let mut fixture = Fixture::new();
    fixture.log = FakeLog::flushed_to(3);
    let store = data::open(&fixture, THIS_BOOT);
    fixture.apply(&store, &data::log_to(3));
    let (sender, receiver) = oneshot::channel();
    let pending = {
        let (store, on_results) = (store.clone(), |results| sender.send(results).unwrap());
        fixture.spawn(async move {
            store.apply(vec![data::entry(4)], on_results).await?;
            store.checkpoint().await
        })
    };
    assert_eq!(fixture.wait(receiver).unwrap().len(), 1);
    assert_eq!(store.checkpoint_index(), Some(3), "the log may lose it");
    fixture.log.flush(4);
    fixture.wait(pending).unwrap().unwrap();
    assert_eq!(applied(&store), Some(4));
}

#[test]
fn a_close_does_not_wait_for_the_log_and_leaves_a_clean_state() {
    let mut fixture = Fixture::new();
    fixture.log = FakeLog::flushed_to(3);
    let store = fixture.open();
    fixture.apply(&store, &log_to(3));
    let pending = {
        let store = store.clone();
        fixture.spawn(async move { apply_durably(&store, vec![entry(4)]).await })
    };
    std::thread::sleep(Duration::from_millis(50));
    store.close().unwrap();
    assert!(fixture.wait(pending).unwrap().is_err());
    assert_eq!(*fixture.faults.lock(), Vec::<String>::new());
    assert!(store.view().is_err());
    assert!(store.close().is_err());

    let store = fixture.open();
    assert_eq!(applied(&store), Some(3));
    fixture.log.flush(4);
    fixture.apply(&store, &[entry(4)]);
    assert_eq!(shown(&store), expected(&log_to(4)));
}

#[test]
fn after_a_fault_nothing_is_served_or_written() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(3));
    let unknown = Payload(Bytes::from_static(b"\xff of a later release"));
    let bad = Entry { payload: EntryPayload::Normal(unknown), ..entry(4) };
    let fault = fixture.wait(apply_durably(&store, vec![bad])).unwrap_err();
    assert!(fault.to_string().contains("unknown payload version"), "{fault}");
    assert_eq!(fixture.faults.lock().len(), 1);

    assert!(fixture.wait(apply_durably(&store, vec![entry(4)])).is_err());
    assert!(store.view().is_err());
    assert!(store.build_snapshot().is_err());
    assert!(store.close().is_err());
    assert_eq!(fixture.faults.lock().len(), 1, "the owner is notified once");

    let copy = Fixture::on_copy_of(&fixture.path());
    assert_eq!(applied(&copy.open_on("next boot").unwrap()), Some(3));
}

#[test]
fn a_panic_of_the_machine_is_a_fault() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(3));
    // Out of order: openraft never does this.
    assert!(fixture.wait(apply_durably(&store, vec![entry(2)])).is_err());
    assert!(store.view().is_err());
    assert!(fixture.wait(apply_durably(&store, vec![entry(4)])).is_err());
    let faults = fixture.faults.lock().clone();
    assert_eq!(faults.len(), 1);
    assert!(faults[0].contains("panicked"), "{faults:?}");
}

#[test]
fn the_last_handle_ends_the_thread() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(3));
    let shared = Arc::downgrade(&store.shared);
    drop(store);
    let ended = (0..200).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        shared.upgrade().is_none()
    });
    assert!(ended);
    assert_eq!(applied(&fixture.open()), Some(3));
}
