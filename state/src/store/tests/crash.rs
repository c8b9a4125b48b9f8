//! Tests that after a crash at any step, reopening and applying the rest of the log produces the
//! same state.

use std::path::Path;
use std::sync::Arc;

use disk::Fault;
use failpoints::CrashPoint;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::fixture::{
    Fixture, NEXT_BOOT, SOURCE, THIS_BOOT, applied, apply_durably, copy_folder, expected, log_to,
    shown,
};
use crate::files::step::Steps;
use crate::snapshot::BadSnapshot;
use crate::store::{Entry, Store};

/// Copies of a folder, one per step that was reached while recording.
#[derive(Clone, Default)]
struct Images {
    taken: Arc<Mutex<Vec<(CrashPoint, TempDir)>>>,
    recording: Arc<Mutex<bool>>,
}

impl Images {
    fn open(&self, fixture: &Fixture) -> Store {
        let (images, path) = (self.clone(), fixture.path());
        fixture.open_hooked(move |step| {
            if *images.recording.lock() {
                let image = tempfile::tempdir().unwrap();
                copy_folder(&path, image.path());
                images.taken.lock().push((step, image));
            }
            Ok(())
        })
    }

    fn record(&self) {
        *self.recording.lock() = true;
    }

    fn take(&self) -> Vec<(CrashPoint, TempDir)> {
        *self.recording.lock() = false;
        std::mem::take(&mut *self.taken.lock())
    }
}

/// Opens a copy of the image, checks that it matches a prefix of the log, and applies the rest.
/// Returns the applied index that the image had.
fn revive(image: &Path, boot: &str, log: &[Entry]) -> Option<u64> {
    let fixture = Fixture::on_copy_of(image);
    let store = fixture.open_on(boot).unwrap();
    let stood = applied(&store);
    let done = stood.map_or(0, |index| usize::try_from(index).unwrap() + 1);
    assert_eq!(shown(&store), expected(&log[..done]), "a state of the log, not a mix");
    if done < log.len() {
        fixture.apply(&store, &log[done..]);
    }
    assert_eq!(shown(&store), expected(log));
    let built = store.build_snapshot().unwrap();
    built.verify_content().unwrap();
    store.close().unwrap();
    stood
}

#[test]
fn a_crash_while_applying_leaves_whole_chunks() {
    let (fixture, images) = (Fixture::new(), Images::default());
    let store = images.open(&fixture);
    let log = log_to(12);
    fixture.apply(&store, &log[..5]);
    images.record();
    fixture.apply(&store, &log[5..]);
    for (step, image) in images.take() {
        let stood = match step {
            CrashPoint::StateApplied | CrashPoint::CheckpointWritten => Some(4),
            CrashPoint::StateCommitted => Some(12),
            step => panic!("{step:?}"),
        };
        assert_eq!(revive(image.path(), THIS_BOOT, &log), stood, "{step:?}");
        assert_eq!(revive(image.path(), NEXT_BOOT, &log), stood, "{step:?}");
    }
}

#[test]
fn a_crash_while_building_leaves_the_old_snapshots_or_the_new_one() {
    let (fixture, images) = (Fixture::new(), Images::default());
    let store = images.open(&fixture);
    let log = log_to(20);
    for end in [3, 6, 9] {
        let start = usize::try_from(applied(&store).map_or(0, |index| index + 1)).unwrap();
        fixture.apply(&store, &log[start..=end]);
        store.build_snapshot().unwrap();
    }
    fixture.apply(&store, &log[10..15]);
    images.record();
    store.build_snapshot().unwrap();
    let taken = images.take();
    let steps: Vec<CrashPoint> = taken.iter().map(|(step, _)| *step).collect();
    assert_eq!(
        steps,
        [CrashPoint::SnapshotSynced, CrashPoint::SnapshotNamed, CrashPoint::SnapshotPruned]
    );
    for (step, image) in taken {
        let newest = if step == CrashPoint::SnapshotSynced { 9 } else { 14 };
        assert_eq!(revive(image.path(), NEXT_BOOT, &log), Some(14), "{step:?}");
        std::fs::remove_file(image.path().join("data.mdb")).unwrap();
        assert_eq!(revive(image.path(), NEXT_BOOT, &log), Some(newest), "{step:?}");
    }
}

#[test]
fn a_crash_while_installing_leaves_old_or_new() {
    let (fixture, images) = (Fixture::new(), Images::default());
    let store = images.open(&fixture);
    let log = log_to(25);
    fixture.apply(&store, &log[..=5]);
    let name = Fixture::deliver(&log[..=20], &store);
    images.record();
    let snapshot = store.accept(&name).unwrap();
    fixture.wait(store.install(snapshot, SOURCE)).unwrap();
    let taken = images.take();
    assert_eq!(applied(&store), Some(20));
    assert_eq!(shown(&store), expected(&log[..=20]));

    let steps: Vec<CrashPoint> = taken.iter().map(|(step, _)| *step).collect();
    assert_eq!(
        steps,
        [CrashPoint::SnapshotUnpacked, CrashPoint::SnapshotKept, CrashPoint::StateReopened]
    );
    for (step, image) in taken {
        let index = if step == CrashPoint::SnapshotUnpacked { 5 } else { 20 };
        assert_eq!(revive(image.path(), NEXT_BOOT, &log), Some(index), "{step:?}");
    }
}

#[test]
fn a_fault_at_any_step_stops_the_store_and_a_restart_heals_it() {
    let log = log_to(25);
    let all = [
        CrashPoint::StateApplied,
        CrashPoint::CheckpointWritten,
        CrashPoint::StateCommitted,
        CrashPoint::SnapshotSynced,
        CrashPoint::SnapshotNamed,
        CrashPoint::SnapshotPruned,
        CrashPoint::SnapshotKept,
        CrashPoint::StateReopened,
    ];
    for at in all {
        let fixture = Fixture::new();
        let armed = Arc::new(Mutex::new(false));
        let (trigger, path) = (armed.clone(), fixture.path());
        let store = fixture.open_hooked(move |step| {
            if *trigger.lock() && step == at {
                return Err(Fault::corrupt("test", &path, format!("{step:?}")));
            }
            Ok(())
        });
        fixture.apply(&store, &log[..=4]);
        let snapshot = Fixture::send_snapshot_of(&log[..=20], &store);
        *armed.lock() = true;
        let failed = fixture.wait(apply_durably(&store, log[5..=6].to_vec())).is_err()
            || store.build_snapshot().is_err()
            || fixture.wait(store.install(snapshot, SOURCE)).is_err();
        let closed = store.close();
        assert!(closed.is_err(), "{at:?}");
        assert!(failed, "{at:?}");
        assert_eq!(fixture.faults.lock().len(), 1, "{at:?}");
        assert!(store.view().is_err(), "{at:?}");
        revive(&fixture.path(), THIS_BOOT, &log);
        revive(&fixture.path(), NEXT_BOOT, &log);
    }
}

#[test]
fn a_fault_while_a_snapshot_is_checked_leaves_the_store_as_it_was() {
    let fixture = Fixture::new();
    let store = fixture.open_hooked(|step| match step {
        CrashPoint::SnapshotUnpacked => {
            Err(Fault::io("test", "x", std::io::Error::other("disk full")))
        }
        _ => Ok(()),
    });
    fixture.apply(&store, &log_to(3));
    let name = Fixture::deliver(&log_to(20), &store);
    assert!(matches!(store.accept(&name), Err(BadSnapshot::Fault(_))));
    assert!(store.incoming(&name).unwrap().exists(), "the file is not to blame");
    fixture.apply(&store, &log_to(6)[4..]);
    store.close().unwrap();
}

#[test]
fn a_crash_while_recovering_is_recovered_from() {
    let log = log_to(20);
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log[..=9]);
    store.build_snapshot().unwrap();
    fixture.apply(&store, &log[10..=12]);
    let crashed = Fixture::on_unsynced_copy_of(&fixture.path());

    let taken = Arc::new(Mutex::new(Vec::new()));
    let (images, path) = (taken.clone(), crashed.path());
    let steps = Steps::hooked(move |step| {
        let image = tempfile::tempdir().unwrap();
        copy_folder(&path, image.path());
        images.lock().push((step, image));
        Ok(())
    });
    let options = crashed.options(NEXT_BOOT);
    let store = Store::open_watched(&crashed.path(), options, steps).unwrap();
    assert_eq!(applied(&store), Some(9));
    let taken = std::mem::take(&mut *taken.lock());
    let steps: Vec<CrashPoint> = taken.iter().map(|(step, _)| *step).collect();
    let all = [
        CrashPoint::StateDiscarded,
        CrashPoint::StateMarked,
        CrashPoint::StateSynced,
        CrashPoint::StateMarkedClean,
        CrashPoint::SnapshotUnpacked,
    ];
    assert_eq!(steps, all);
    for (step, image) in taken {
        for boot in [THIS_BOOT, NEXT_BOOT, "a third boot"] {
            assert_eq!(revive(image.path(), boot, &log), Some(9), "{step:?} {boot}");
        }
    }
}
