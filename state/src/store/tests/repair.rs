//! Repairs of a state that does not open, and of snapshots.

use std::fs;
use std::sync::Arc;

use disk::Fault;
use failpoints::CrashPoint;
use parking_lot::Mutex;

use super::fixture::*;
use crate::files::step::Steps;
use crate::store::recovery::OpenError;
use crate::store::repair::{IncomingState, Repair};
use crate::store::scrub::Pass;
use crate::store::{OpenOptions, Store};

const DAMAGE: [u8; 16 << 10] = [0xAB; 16 << 10];

/// A damaged state that had applied 12 entries.
fn damaged(snapshot_at: Option<usize>, purged: Option<u64>) -> Fixture {
    let fixture = Fixture::new();
    let store = fixture.open();
    let log = log_to(12);
    let (first, rest) = log.split_at(snapshot_at.unwrap_or(1));
    fixture.apply(&store, first);
    snapshot_at.inspect(|_| drop(store.build_snapshot().unwrap()));
    fixture.apply(&store, rest);
    store.close().unwrap();

    *fixture.log.purged.lock() = purged;
    fs::write(fixture.path().join("data.mdb"), DAMAGE).unwrap();
    assert!(matches!(fixture.open_on(THIS_BOOT), Err(OpenError::Fault(it)) if it.is_corruption()));
    fixture
}

fn begin(fixture: &Fixture) -> Repair {
    Repair::begin(&fixture.path(), fixture.options(THIS_BOOT)).unwrap()
}

fn is_untouched(fixture: &Fixture) -> bool {
    fs::read(fixture.path().join("data.mdb")).unwrap() == DAMAGE
}

/// Receives a plain copy of a peer that has applied the entries up to `last`.
fn receive_copy(repair: &Repair, last: u64) -> IncomingState {
    let peer = Fixture::new();
    let store = peer.open();
    peer.apply(&store, &log_to(last));
    let incoming = repair.incoming("", SOURCE).unwrap();
    let mut file = fs::File::create(incoming.path()).unwrap();
    std::io::copy(&mut store.copy().unwrap(), &mut file).unwrap();
    incoming
}

#[test]
fn a_state_is_rebuilt_from_its_own_files_only_if_the_log_continues_them() {
    for (snapshot_at, purged, is_rebuilt) in [
        (None, None, true),
        (Some(8), Some(5), true),
        (Some(4), Some(9), false),
        (None, Some(0), false),
    ] {
        let fixture = damaged(snapshot_at, purged);
        assert_eq!(begin(&fixture).use_own_copy().unwrap(), is_rebuilt, "{snapshot_at:?}");
        if is_rebuilt {
            let log = log_to(12);
            let last = snapshot_at.map(|entries| log[entries - 1].log_id.index);
            assert_eq!(applied(&fixture.open()), last);
        } else {
            assert!(is_untouched(&fixture));
        }
    }
}

/// V4.
#[test]
fn a_copy_that_is_damaged_or_too_old_replaces_nothing() {
    let fixture = damaged(None, Some(9));
    let repair = begin(&fixture);
    let torn = receive_copy(&repair, 12);
    let mut bytes = fs::read(torn.path()).unwrap();
    bytes[8 << 10..].fill(0xAB);
    fs::write(torn.path(), bytes).unwrap();

    for incoming in [torn, receive_copy(&repair, 8)] {
        repair.install(incoming).unwrap_err();
        assert!(is_untouched(&fixture));
    }
    repair.install(receive_copy(&repair, 9)).unwrap();
    assert_eq!(shown(&fixture.open()), expected(&log_to(9)));
}

#[test]
fn a_diverged_state_loses_its_snapshots_to_a_copy_that_has_an_entry_of_a_later_leader() {
    let fixture = damaged(Some(12), None);
    let repair = begin(&fixture);
    let leader = Some(entry(9).log_id.leader_id);

    repair.install_over_diverged(receive_copy(&repair, 9), leader).unwrap_err();
    assert!(is_untouched(&fixture));

    // The snapshot is ahead of this copy, and would replace it when the state is opened.
    repair.install_over_diverged(receive_copy(&repair, 10), leader).unwrap();
    assert_eq!(shown(&fixture.open()), expected(&log_to(10)));
}

#[test]
fn a_snapshot_of_an_older_release_repairs_a_state_too() {
    let fixture = damaged(None, Some(9));
    let peer = Fixture::new();
    let store = peer.open();
    peer.apply(&store, &log_to(11));
    let snapshot = store.build_snapshot().unwrap();

    let repair = begin(&fixture);
    repair.incoming("../identity", SOURCE).unwrap_err();
    let incoming = repair.incoming(&snapshot.name(), SOURCE).unwrap();
    fs::copy(snapshot.path(), incoming.path()).unwrap();
    repair.install(incoming).unwrap();
    assert_eq!(shown(&fixture.open()), expected(&log_to(11)));
}

/// V4.
#[test]
fn a_crash_at_any_step_of_a_repair_never_opens_an_empty_state() {
    use CrashPoint::{SnapshotUnpacked, StateDiscarded, StateReopened};
    for step in [StateDiscarded, SnapshotUnpacked, StateReopened] {
        let fixture = damaged(None, Some(9));
        let crash = move |reached| match reached == step {
            true => Err(Fault::internal("go on", "", "crashed")),
            false => Ok(()),
        };
        let options = fixture.options(THIS_BOOT);
        let repair = Repair::begin_watched(&fixture.path(), options, Steps::hooked(crash)).unwrap();
        assert!(repair.discard().is_err() || repair.install(receive_copy(&repair, 12)).is_err());

        match fixture.open_on(NEXT_BOOT) {
            Ok(store) => assert_eq!((step, applied(&store)), (StateReopened, Some(12))),
            Err(error) => assert!(matches!(error, OpenError::Lost(_)), "{step:?}: {error}"),
        }
    }
}

#[test]
fn the_scrubber_reports_and_deletes_damaged_snapshots_whether_or_not_they_are_used() {
    let fixture = Fixture::new();
    let reports = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&reports);
    let options = OpenOptions {
        on_damaged_snapshot: Some(Arc::new(move |fault| seen.lock().push(fault.path.clone()))),
        ..fixture.options(THIS_BOOT)
    };
    let store = Store::open(&fixture.path(), options).unwrap();
    fixture.apply(&store, &log_to(5));
    let used = store.build_snapshot().unwrap().path().to_owned();
    let unused = fixture.path().join(format!("state_{}.gz", "0".repeat(64)));
    for path in [&used, &unused] {
        fs::write(path, "damaged").unwrap();
    }

    let mut pass = Pass::default();
    while !pass.is_over() {
        store.scrub(&mut pass).unwrap();
    }

    assert!(!used.exists() && !unused.exists());
    assert_eq!(*reports.lock(), [unused, used]);
    assert!(store.listed_snapshot().is_none() && fixture.faults.lock().is_empty());
}
