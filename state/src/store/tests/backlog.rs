//! Tests that entries no reader needs yet are batched, become visible soon, and stay in order.

use std::time::Duration;

use tokio::time::Instant;

use super::data::{entry, log_to, open, open_inline};
use super::fixture::{Fixture, SOURCE, THIS_BOOT, applied, apply_durably};
use crate::store::Store;
use crate::store::backlog::{APPLY_INTERVAL, CHECKPOINT_INTERVAL};

/// The last entry that was applied before a test begins.
const BEFORE: u64 = 2;

/// Enough entries to exceed the backlog's size limit.
const MANY: u64 = 3000;

/// Runs `test` with a store that has applied [`BEFORE`], on a paused clock that advances only when
/// all tasks are idle.
fn on_a_clock_of_its_own(test: impl AsyncFnOnce(Store)) {
    let fixture = Fixture::new();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let store = open_inline(&fixture);
        apply_durably(&store, log_to(BEFORE)).await.unwrap();
        // Let the timer of those entries end.
        tokio::time::sleep(CHECKPOINT_INTERVAL).await;
        test(store).await;
    });
}

#[test]
fn they_wait_for_each_other_but_not_for_long() {
    on_a_clock_of_its_own(async |store| {
        let start = Instant::now();
        store.apply_soon(vec![entry(3)]).await.unwrap();
        store.apply_soon(vec![entry(4), entry(5)]).await.unwrap();
        assert_eq!(applied(&store), Some(BEFORE));
        store.applied().wait_for(|applied| applied.covers(3)).await.unwrap();
        assert_eq!(applied(&store), Some(5));
        assert_eq!(start.elapsed(), APPLY_INTERVAL);
    });
}

#[test]
fn a_reader_does_not_wait_for_the_commit_timer() {
    on_a_clock_of_its_own(async |store| {
        let start = Instant::now();
        store.apply_soon(vec![entry(3)]).await.unwrap();
        store.want(5);
        store.applied().wait_for(|applied| applied.covers(3)).await.unwrap();
        // These entries were requested before they arrived.
        store.apply_soon(vec![entry(4)]).await.unwrap();
        store.apply_soon(vec![entry(5)]).await.unwrap();
        assert_eq!(applied(&store), Some(5));
        assert_eq!(start.elapsed(), Duration::ZERO);
        // A reader that has caught up is expected to want the next entry too.
        store.apply_soon(vec![entry(6)]).await.unwrap();
        assert_eq!(applied(&store), Some(6));
        store.apply_soon(vec![entry(7)]).await.unwrap();
        assert_eq!(applied(&store), Some(6));
    });
}

#[test]
fn many_do_not_wait_at_all() {
    on_a_clock_of_its_own(async |store| {
        store.apply_soon((BEFORE + 1..=MANY).map(entry).collect()).await.unwrap();
        assert_eq!(applied(&store), Some(MANY));
    });
}

#[test]
fn an_acknowledged_write_becomes_visible_when_a_reader_needs_it() {
    let fixture = Fixture::new();
    let store = open(&fixture, THIS_BOOT);
    fixture.apply(&store, &log_to(BEFORE));
    let apply = |index| fixture.wait(store.apply(vec![entry(index)], drop));
    for index in BEFORE + 1..=9 {
        apply(index).unwrap();
    }
    store.want(9);
    fixture
        .wait(async { store.applied().wait_for(|applied| applied.covers(9)).await.map(drop) })
        .unwrap();
    assert_eq!(applied(&store), Some(9));
    apply(10).unwrap();
    fixture.wait(store.settle()).unwrap();
    assert_eq!(applied(&store), Some(10));
    apply(11).unwrap();
    store.close().unwrap();
    assert_eq!(applied(&open(&fixture, THIS_BOOT)), Some(11), "a clean close keeps it");
}

/// G5.
#[test]
fn entries_with_a_waiting_caller_come_after_pending_ones() {
    let fixture = Fixture::new();
    let store = open(&fixture, THIS_BOOT);
    fixture.apply(&store, &log_to(2));
    fixture.wait(store.apply_soon(vec![entry(3), entry(4)])).unwrap();
    let results = fixture.apply(&store, &[entry(5)]);
    assert_eq!(results.len(), 1, "only the result of its own entry");
    assert_eq!(applied(&store), Some(5));
}

#[test]
fn a_snapshot_never_overtakes_what_is_kept() {
    let (from, to) = (Fixture::new(), Fixture::new());
    let (leader, follower) = (open(&from, THIS_BOOT), open(&to, THIS_BOOT));
    from.apply(&leader, &log_to(8));
    let built = leader.build_snapshot().unwrap();
    std::fs::copy(built.path(), follower.incoming(&built.name()).unwrap()).unwrap();
    let accepted = follower.accept(&built.name()).unwrap();
    to.apply(&follower, &log_to(2));
    to.wait(follower.apply_soon((3..=9).map(entry).collect())).unwrap();
    to.wait(follower.install(accepted, SOURCE)).unwrap();
    assert_eq!(applied(&follower), Some(9), "ahead of the snapshot, and stays there");
    to.apply(&follower, &[entry(10)]);
    assert_eq!(*to.faults.lock(), Vec::<String>::new());
}

#[test]
fn entries_become_durable_without_a_request() {
    on_a_clock_of_its_own(async |store| {
        for index in BEFORE + 1..BEFORE + 3 {
            store.apply_soon(vec![entry(index)]).await.unwrap();
            tokio::time::sleep(CHECKPOINT_INTERVAL / 2).await;
            assert_eq!(store.checkpoint_index(), Some(index - 1));
            tokio::time::sleep(CHECKPOINT_INTERVAL).await;
            assert_eq!(store.checkpoint_index(), Some(index));
        }
    });
}
