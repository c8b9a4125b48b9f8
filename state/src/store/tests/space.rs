//! Tests how a store frees disk space: by shrinking its file, and with snapshots on a full disk.

use std::fs;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::sync::{Arc, Barrier};

use api::{CommandResult, Content, NodeId, Payload};
use disk::Fault;
use failpoints::CrashPoint;
use openraft::EntryPayload;

use super::data::{GROUP, entry, log_to, open};
use super::fixture::{Fixture, SOURCE, THIS_BOOT, applied};
use crate::files::step::Steps;
use crate::format::membership::log_id;
use crate::store::{Entry, OpenOptions, Store};

pub(super) fn entries(indexes: RangeInclusive<u64>) -> Vec<Entry> {
    indexes.map(entry).collect()
}

/// Asserts that the store is sound, and has the same rows as one that only applied the log.
pub(super) fn assert_has_log_to(store: &Store, last: u64) {
    let fixture = Fixture::new();
    let expected = open(&fixture, THIS_BOOT);
    fixture.apply(&expected, &log_to(last));
    let report = store.view().unwrap().verify().unwrap();
    assert_eq!(report.described, Vec::<String>::new());
    assert_eq!(report.total, expected.view().unwrap().verify().unwrap().total);
    assert_eq!(applied(store), Some(last));
}

/// A store that has applied 100 entries, and whose file is mostly free.
struct Bloated {
    fixture: Fixture,
    store: Store,
    copied: Arc<Barrier>,
}

impl Bloated {
    fn new() -> Self {
        let fixture = Fixture::new();
        let copied = Arc::new(Barrier::new(2));
        let barrier = Arc::clone(&copied);
        let steps = Steps::hooked(move |step| {
            if step == CrashPoint::ShrinkCopied {
                barrier.wait();
                barrier.wait();
            }
            Ok(())
        });
        let options = OpenOptions { group: GROUP, ..fixture.options(THIS_BOOT) };
        let store = Store::open_watched(&fixture.path(), options, steps).unwrap();
        let _pins_all_pages = store.view().unwrap();
        for entry in log_to(100) {
            fixture.apply(&store, &[entry]);
        }
        Self { fixture, store, copied }
    }

    /// Shrinks the file, and runs `meanwhile` between the copy and the switch.
    fn shrink(&self, meanwhile: impl FnOnce()) -> Result<(), Fault> {
        let store = self.store.clone();
        let shrink = self.fixture.spawn(async move { store.shrink(Arc::default()).await });
        self.copied.wait();
        meanwhile();
        self.copied.wait();
        let shrunk = self.fixture.wait(shrink).unwrap();
        assert_eq!(fs::read_dir(self.fixture.path().join("scratch")).unwrap().count(), 0);
        assert_eq!(*self.fixture.faults.lock(), Vec::<String>::new());
        shrunk
    }

    fn apply(&self, indexes: RangeInclusive<u64>) {
        self.fixture.apply(&self.store, &entries(indexes));
    }

    fn install(&self, last: u64) {
        let fixture = Fixture::new();
        let sender = open(&fixture, THIS_BOOT);
        fixture.apply(&sender, &log_to(last));
        self.fixture.wait(self.store.install(sender.build_snapshot().unwrap(), SOURCE)).unwrap();
    }

    fn file_bytes(&self) -> u64 {
        fs::metadata(self.fixture.path().join("data.mdb")).unwrap().len()
    }
}

#[test]
fn a_shrink_keeps_concurrent_entries_their_request_ids_and_open_views() {
    let bloated = Bloated::new();
    let Bloated { fixture, store, .. } = &bloated;
    let bytes_before = bloated.file_bytes();
    let old_view = store.view().unwrap();
    let meanwhile = || {
        bloated.apply(101..=150);
        // These are applied, but only in the overlay.
        fixture.wait(store.apply(entries(151..=160), drop)).unwrap();
    };
    bloated.shrink(meanwhile).unwrap();
    assert!(bloated.file_bytes() < bytes_before / 4, "{} of {bytes_before}", bloated.file_bytes());
    assert_has_log_to(store, 160);
    assert_eq!(old_view.applied_index().unwrap(), 100);
    assert_eq!(old_view.verify().unwrap().total.rows, 50);

    for (index, retried) in [(161, 50), (162, 155)] {
        let retry = Entry { log_id: log_id(1, NodeId(1), index), ..entry(retried) };
        let results = fixture.apply(store, &[retry]);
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
    assert_has_log_to(&open(&bloated.fixture, THIS_BOOT), 130);
}

#[test]
fn a_crash_during_or_after_a_shrink_leaves_a_complete_state() {
    let bloated = Bloated::new();
    let mut images = Vec::new();
    let meanwhile = || {
        bloated.apply(101..=110);
        images.push(Fixture::on_copy_of(&bloated.fixture.path()));
    };
    bloated.shrink(meanwhile).unwrap();
    let half_renamed = Fixture::on_copy_of(&bloated.fixture.path());
    fs::copy(images[0].path().join("lock.mdb"), half_renamed.path().join("lock.mdb")).unwrap();
    images.extend([half_renamed, Fixture::on_copy_of(&bloated.fixture.path())]);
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
    let fixture = Fixture::new();
    let thresholds = ::space::Thresholds { reserve_bytes: 0, floor_bytes: u64::MAX };
    let options = OpenOptions { group: GROUP, thresholds, ..fixture.options(THIS_BOOT) };
    // A shrink may go below the spare space, so only a disk that is really full stops it.
    let steps = Steps::hooked(|step| match step {
        CrashPoint::ShrinkCopied => Err(Fault::io("copy", "", ErrorKind::StorageFull.into())),
        _ => Ok(()),
    });
    let store = Store::open_watched(&fixture.path(), options, steps).unwrap();
    fixture.apply(&store, &log_to(10));
    fixture.apply(&store, &entries(11..=20));
    assert!(store.build_snapshot().unwrap_err().is_out_of_space());
    assert_eq!(store.metrics().builds_deferred, 1);
    assert!(fixture.wait(store.shrink(Arc::default())).unwrap_err().is_out_of_space());
    assert_eq!(fs::read_dir(fixture.path().join("scratch")).unwrap().count(), 0);
    assert_has_log_to(&store, 20);
}

#[test]
fn a_state_opens_after_a_power_loss_without_snapshots_and_log() {
    let fixture = Fixture::new();
    let store = open(&fixture, THIS_BOOT);
    fixture.apply(&store, &log_to(10));
    let snapshot = store.build_snapshot().unwrap();
    fixture.apply(&store, &entries(11..=20));

    store.remove_snapshots(|_| false).unwrap();
    assert!(snapshot.path().exists());
    store.remove_snapshots(|_| true).unwrap();
    assert!(!snapshot.path().exists());

    let crashed = Fixture::on_copy_of(&fixture.path());
    *crashed.log.purged.lock() = Some(20);
    assert_has_log_to(&open(&crashed, "next boot"), 20);
}

#[test]
fn a_copy_is_installed_without_a_snapshot_unless_it_is_damaged() {
    let (from, to) = (Fixture::new(), Fixture::new());
    let (sender, receiver) = (open(&from, THIS_BOOT), open(&to, THIS_BOOT));
    from.apply(&sender, &log_to(20));
    let mut copy = sender.copy().unwrap();
    from.apply(&sender, &entries(21..=30));
    let mut bytes = Vec::new();
    std::io::copy(&mut copy, &mut bytes).unwrap();
    let accept = |bytes: &[u8]| {
        let incoming = receiver.incoming_copy().unwrap();
        fs::write(incoming.path(), bytes).unwrap();
        receiver.accept_copy(incoming)
    };

    let mut damaged = bytes.clone();
    damaged[bytes.len() / 2..][..8192].fill(1);
    for bad in [&damaged[..], &bytes[..bytes.len() / 2], &[]] {
        accept(bad).unwrap_err();
    }
    to.wait(receiver.install_copy(accept(&bytes).unwrap(), SOURCE)).unwrap();

    assert_eq!(fs::read_dir(to.path().join("scratch")).unwrap().count(), 0);
    assert_has_log_to(&open(&Fixture::on_copy_of(&to.path()), "next boot"), 20);
}

#[test]
fn an_empty_entry_deletes_the_requests_that_a_view_reports_as_expired() {
    const LATER_MS: u64 = 9_000_000;
    let fixture = Fixture::new();
    let store = open(&fixture, THIS_BOOT);
    fixture.apply(&store, &log_to(10));
    let has_expired = |now_ms| store.view().unwrap().has_expired_requests(now_ms).unwrap();
    assert!(!has_expired(1_000_100));
    assert!(has_expired(LATER_MS));
    let payload = EntryPayload::Normal(Payload::encode(LATER_MS, &Content::Commands(Vec::new())));
    fixture.apply(&store, &[Entry { payload, ..entry(11) }]);
    assert!(!has_expired(LATER_MS));
}
