//! Tests how a store frees disk space: by shrinking its file, and with snapshots on a full disk.

use std::fs;
use std::ops::RangeInclusive;
use std::sync::{Arc, Barrier};

use api::{CommandResult, Content, NodeId, Payload};
use disk::Fault;
use failpoints::CrashPoint;
use openraft::EntryPayload;

use super::data::{GROUP, entry, log_to, open};
use super::lab::{Lab, THIS_BOOT, applied};
use crate::files::step::Steps;
use crate::format::membership::log_id;
use crate::store::{DiskLimits, Entry, OpenOptions, Store};

fn entries(indexes: RangeInclusive<u64>) -> Vec<Entry> {
    indexes.map(entry).collect()
}

fn open_limited(lab: &Lab, disk_limits: DiskLimits) -> Store {
    let options = OpenOptions { group: GROUP, disk_limits, ..lab.options(THIS_BOOT) };
    Store::open(&lab.path(), options).unwrap()
}

/// Asserts that the store is sound, and has the same rows as one that only applied the log.
fn assert_has_log_to(store: &Store, last: u64) {
    let lab = Lab::new();
    let expected = open(&lab, THIS_BOOT);
    lab.apply(&expected, &log_to(last));
    let report = store.view().unwrap().verify().unwrap();
    assert_eq!(report.described, Vec::<String>::new());
    assert_eq!(report.total, expected.view().unwrap().verify().unwrap().total);
    assert_eq!(applied(store), Some(last));
}

/// A store that has applied 100 entries, and whose file is mostly free.
struct Bloated {
    lab: Lab,
    store: Store,
    copied: Arc<Barrier>,
}

impl Bloated {
    fn new() -> Self {
        let lab = Lab::new();
        let copied = Arc::new(Barrier::new(2));
        let barrier = Arc::clone(&copied);
        let steps = Steps::hooked(move |step| {
            if step == CrashPoint::ShrinkCopied {
                barrier.wait();
                barrier.wait();
            }
            Ok(())
        });
        let options = OpenOptions { group: GROUP, ..lab.options(THIS_BOOT) };
        let store = Store::open_watched(&lab.path(), options, steps).unwrap();
        let _pins_all_pages = store.view().unwrap();
        for entry in log_to(100) {
            lab.apply(&store, &[entry]);
        }
        Self { lab, store, copied }
    }

    /// Shrinks the file, and runs `meanwhile` between the copy and the switch.
    fn shrink(&self, meanwhile: impl FnOnce()) -> Result<(), Fault> {
        let store = self.store.clone();
        let shrink = self.lab.spawn(async move { store.shrink(Arc::default()).await });
        self.copied.wait();
        meanwhile();
        self.copied.wait();
        let shrunk = self.lab.wait(shrink).unwrap();
        assert_eq!(fs::read_dir(self.lab.path().join("scratch")).unwrap().count(), 0);
        assert_eq!(*self.lab.faults.lock(), Vec::<String>::new());
        shrunk
    }

    fn apply(&self, indexes: RangeInclusive<u64>) {
        self.lab.apply(&self.store, &entries(indexes));
    }

    fn install(&self, last: u64) {
        let lab = Lab::new();
        let sender = open(&lab, THIS_BOOT);
        lab.apply(&sender, &log_to(last));
        self.lab.wait(self.store.install(sender.build_snapshot().unwrap())).unwrap();
    }

    fn file_bytes(&self) -> u64 {
        fs::metadata(self.lab.path().join("data.mdb")).unwrap().len()
    }
}

#[test]
fn a_shrink_keeps_concurrent_entries_their_request_ids_and_open_views() {
    let bloated = Bloated::new();
    let Bloated { lab, store, .. } = &bloated;
    let bytes_before = bloated.file_bytes();
    let old_view = store.view().unwrap();
    let meanwhile = || {
        bloated.apply(101..=150);
        // These are applied, but their transaction stays open.
        lab.wait(store.apply(entries(151..=160), drop)).unwrap();
    };
    bloated.shrink(meanwhile).unwrap();
    assert!(bloated.file_bytes() < bytes_before / 4, "{} of {bytes_before}", bloated.file_bytes());
    assert_has_log_to(store, 160);
    assert_eq!(old_view.applied_index().unwrap(), 100);
    assert_eq!(old_view.verify().unwrap().total.rows, 50);

    for (index, retried) in [(161, 50), (162, 155)] {
        let retry = Entry { log_id: log_id(1, NodeId(1), index), ..entry(retried) };
        let results = lab.apply(store, &[retry]);
        assert!(matches!(results[0].0[0], CommandResult::Executed { replay: true, .. }));
    }
}

#[test]
fn a_shrunk_state_can_shrink_again_install_a_snapshot_and_reopen() {
    let bloated = Bloated::new();
    bloated.shrink(|| {}).unwrap();
    bloated.shrink(|| bloated.apply(101..=110)).unwrap();
    bloated.store.build_snapshot().unwrap().verify_content().unwrap();
    bloated.install(120);
    bloated.shrink(|| {}).unwrap();
    bloated.apply(121..=130);
    bloated.store.close().unwrap();
    assert_has_log_to(&open(&bloated.lab, THIS_BOOT), 130);
}

#[test]
fn a_crash_during_or_after_a_shrink_leaves_a_complete_state() {
    let bloated = Bloated::new();
    let mut images = Vec::new();
    let meanwhile = || {
        bloated.apply(101..=110);
        images.push(Lab::on_copy_of(&bloated.lab.path()));
    };
    bloated.shrink(meanwhile).unwrap();
    let half_renamed = Lab::on_copy_of(&bloated.lab.path());
    fs::copy(images[0].path().join("lock.mdb"), half_renamed.path().join("lock.mdb")).unwrap();
    images.extend([half_renamed, Lab::on_copy_of(&bloated.lab.path())]);
    for image in images {
        assert_has_log_to(&open(&image, THIS_BOOT), 110);
        assert!(!image.path().join("scratch").exists());
    }
}

#[test]
fn a_shrink_that_cannot_catch_up_is_abandoned_without_a_fault() {
    let bloated = Bloated::new();
    bloated.shrink(|| bloated.install(120)).unwrap_err();
    bloated.store.limit_memory(16 << 10);
    bloated.shrink(|| bloated.apply(121..=150)).unwrap_err();
    bloated.shrink(|| {}).unwrap();
    assert_has_log_to(&bloated.store, 150);
}

#[test]
fn copies_that_run_out_of_space_are_abandoned_without_a_fault() {
    let lab = Lab::new();
    let store = open_limited(&lab, DiskLimits { reserve_bytes: 0, spare_bytes: u64::MAX });
    lab.apply(&store, &log_to(10));
    let first = store.build_snapshot().unwrap();
    lab.apply(&store, &entries(11..=20));
    assert_eq!(store.build_snapshot_or(Some(first.clone())).unwrap(), first);
    assert_eq!(store.builds_deferred(), 1);
    assert!(lab.wait(store.shrink(Arc::default())).unwrap_err().is_out_of_space());
    assert_eq!(fs::read_dir(lab.path().join("scratch")).unwrap().count(), 0);
    assert_has_log_to(&store, 20);
}

#[test]
fn a_build_near_the_reserve_first_deletes_the_older_snapshot() {
    let lab = Lab::new();
    let store = open_limited(&lab, DiskLimits { reserve_bytes: u64::MAX, spare_bytes: u64::MAX });
    let [older, newest] = [0..=10, 11..=20].map(|indexes| {
        lab.apply(&store, &entries(indexes));
        store.build_snapshot().unwrap()
    });
    assert!(older.path().exists());
    store.build_snapshot_or(Some(newest.clone())).unwrap();
    assert!(newest.path().exists() && !older.path().exists());
}

#[test]
fn an_empty_entry_deletes_the_requests_that_a_view_reports_as_expired() {
    const LATER_MS: u64 = 9_000_000;
    let lab = Lab::new();
    let store = open(&lab, THIS_BOOT);
    lab.apply(&store, &log_to(10));
    let has_expired = |now_ms| store.view().unwrap().has_expired_requests(now_ms).unwrap();
    assert!(!has_expired(1_000_100));
    assert!(has_expired(LATER_MS));
    let payload = EntryPayload::Normal(Payload::encode(LATER_MS, &Content::Commands(Vec::new())));
    lab.apply(&store, &[Entry { payload, ..entry(11) }]);
    assert!(!has_expired(LATER_MS));
}
