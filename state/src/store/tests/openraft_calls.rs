//! Tests the store through the traits that openraft calls.

use futures::stream;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};

use super::fixture::{Fixture, applied, entry, expected, log_to, shown};
use crate::store::raft_machine::CHUNK_ENTRIES_MAX;

openraft::declare_raft_types!(
    Types: D = api::Payload, R = api::CommandResults, NodeId = api::NodeId, Node = api::Member
);

fn machine(store: &mut impl RaftStateMachine<Types>) -> &mut impl RaftStateMachine<Types> {
    store
}

#[test]
fn a_stream_longer_than_a_chunk_is_applied_whole() {
    let fixture = Fixture::new();
    let mut store = fixture.open();
    let last = CHUNK_ENTRIES_MAX as u64 * 2 + 5;
    let log = log_to(last);
    let entries = stream::iter(log.clone().into_iter().map(|entry| Ok((entry, None))));
    fixture.wait(machine(&mut store).apply(entries)).unwrap();
    assert_eq!(applied(&store), Some(last));
    let (found, membership) = fixture.wait(machine(&mut store).applied_state()).unwrap();
    assert_eq!(found, Some(entry(last).log_id));
    assert_eq!(membership.log_id(), &Some(entry(0).log_id));
}

#[test]
fn a_snapshot_goes_from_one_machine_to_another() {
    let (from, to) = (Fixture::new(), Fixture::new());
    let (mut leader, mut follower) = (from.open(), to.open());
    assert!(
        from.wait(RaftStateMachine::<Types>::get_current_snapshot(&mut leader)).unwrap().is_none()
    );
    from.apply(&leader, &log_to(9));
    let builder = RaftStateMachine::<Types>::try_create_snapshot_builder(&mut leader, true);
    let mut builder = from.wait(builder).unwrap();
    let built = from.wait(RaftSnapshotBuilder::<Types>::build_snapshot(&mut builder)).unwrap();
    assert_eq!(built.meta.last_log_id, Some(entry(9).log_id));
    assert_eq!(leader.listed_snapshot(), None, "a checkpoint needs no file");
    let install =
        RaftStateMachine::<Types>::install_snapshot(&mut follower, &built.meta, built.snapshot);
    to.wait(install).unwrap();
    assert_eq!(shown(&follower), expected(&log_to(9)));
    let current = RaftStateMachine::<Types>::get_current_snapshot(&mut follower);
    let current = to.wait(current).unwrap().unwrap();
    assert_eq!(current.meta, built.meta);
    assert!(
        from.wait(RaftStateMachine::<Types>::get_current_snapshot(&mut leader)).unwrap().is_some()
    );
}

#[test]
fn a_snapshot_that_ends_before_the_log_starts_gives_way_to_the_checkpoint() {
    let fixture = Fixture::new();
    let mut store = fixture.open();
    fixture.apply(&store, &log_to(5));
    store.build_snapshot().unwrap();
    fixture.apply(&store, &log_to(9)[6..]);
    *fixture.log.purged.lock() = Some(5);
    let mut current = || {
        let current = RaftStateMachine::<Types>::get_current_snapshot(&mut store);
        fixture.wait(current).unwrap().unwrap().meta.last_log_id.map(|last| last.index)
    };
    assert_eq!(current(), Some(5));
    *fixture.log.purged.lock() = Some(8);
    assert_eq!(current(), Some(9));
}
