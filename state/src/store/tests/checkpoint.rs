//! Tests checkpoints that are interrupted, slow, or out of space.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier, OnceLock};
use std::thread;
use std::time::Duration;

use disk::Fault;
use failpoints::CrashPoint;
use parking_lot::Mutex;

use super::data::{GROUP, log_to, open};
use super::fixture::{FakeLog, Fixture, NEXT_BOOT, SOURCE, THIS_BOOT, applied};
use super::space::{assert_has_log_to, entries};
use crate::files::step::Steps;
use crate::store::{OpenOptions, Store};

/// Opens a store with a checkpoint at entry 10, which calls `hook` from then on.
fn open_hooked(
    fixture: &Fixture,
    hook: impl Fn(&Store, CrashPoint) -> Result<(), Fault> + Send + Sync + 'static,
) -> Arc<Store> {
    // Closing waits for that checkpoint, even if an injected bug reports it too early.
    let earlier = open(fixture, THIS_BOOT);
    fixture.apply(&earlier, &log_to(10));
    earlier.close().unwrap();

    let armed = Arc::new(OnceLock::<std::sync::Weak<Store>>::new());
    let subject = Arc::clone(&armed);
    let steps = Steps::hooked(move |step| {
        subject.get().and_then(|store| store.upgrade()).map_or(Ok(()), |store| hook(&store, step))
    });
    let options = OpenOptions { group: GROUP, ..fixture.options(THIS_BOOT) };
    let store = Arc::new(Store::open_watched(&fixture.path(), options, steps).unwrap());
    armed.set(Arc::downgrade(&store)).unwrap();
    store
}

/// Opens a store whose checkpoint of the entries up to 20 waits while the flag is set.
fn open_full(fixture: &Fixture) -> (Arc<Store>, Arc<AtomicBool>) {
    let is_full = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_full);
    let store = open_hooked(fixture, move |_, step| {
        if step == CrashPoint::CheckpointWritten && flag.load(Ordering::SeqCst) {
            return Err(Fault::io("commit", "state", io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    });
    fixture.wait(store.apply(entries(11..=20), drop)).unwrap();
    assert!(fixture.wait(store.checkpoint()).unwrap_err().is_out_of_space());
    (store, is_full)
}

#[test]
fn a_power_loss_at_any_step_keeps_what_was_durable() {
    let fixture = Fixture::new();
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    let store = open_hooked(&fixture, move |store, step| {
        taken.lock().push((step, store.checkpoint_index(), Fixture::on_copy_of(store.directory())));
        Ok(())
    });
    fixture.wait(store.apply(entries(11..=20), drop)).unwrap();
    store.close().unwrap();

    let images = std::mem::take(&mut *images.lock());
    assert_eq!(images.last().unwrap().0, CrashPoint::StateCommitted);
    for (step, reported, image) in images {
        let data = image.path().join("data.mdb");
        let file = File::options().write(true).open(&data).unwrap();
        let end = file.metadata().unwrap().len();
        for offset in disk::pages::free_offsets(&data).unwrap().into_iter().chain([end]) {
            file.write_all_at(&[0xa5; 1000], offset).unwrap();
        }

        let store = open(&image, NEXT_BOOT);
        assert!(applied(&store) >= reported, "{step:?}: the log could have been purged");
        assert_has_log_to(&store, if step == CrashPoint::StateCommitted { 20 } else { 10 });
        assert_eq!(file.metadata().unwrap().len(), end, "the torn end is freed");
    }
}

#[test]
fn entries_are_applied_and_read_while_a_checkpoint_hangs() {
    let fixture = Fixture::new();
    let barrier = Arc::new(Barrier::new(2));
    let hung = Arc::clone(&barrier);
    let store = open_hooked(&fixture, move |store, step| {
        if step == CrashPoint::CheckpointWritten && store.checkpoint_index() == Some(10) {
            hung.wait();
            hung.wait();
        }
        Ok(())
    });
    fixture.wait(store.apply(entries(11..=20), drop)).unwrap();
    let waiting = Arc::clone(&store);
    let checkpoint = fixture.spawn(async move { waiting.checkpoint().await });
    barrier.wait();
    let progress = store.checkpoint_progress().expect("a checkpoint is running");

    fixture.wait(store.apply(entries(21..=30), drop)).unwrap();
    fixture.wait(store.settle()).unwrap();
    assert_has_log_to(&store, 30);
    assert_eq!(store.checkpoint_progress(), Some(progress), "the stall shows");
    let view = store.view().unwrap();
    let seen = crate::tests::dump(&view);

    barrier.wait();
    fixture.wait(checkpoint).unwrap().unwrap();
    fixture.apply(&store, &entries(31..=40));
    fixture.apply(&store, &entries(41..=50));
    assert_eq!(crate::tests::dump(&view), seen, "a view outlasts checkpoints");
}

#[test]
fn a_checkpoint_waits_for_space_and_then_succeeds() {
    let fixture = Fixture::new();
    let (store, is_full) = open_full(&fixture);
    assert_has_log_to(&store, 20);
    assert_eq!(store.checkpoint_index(), Some(10));

    is_full.store(false, Ordering::SeqCst);
    while fixture.wait(store.checkpoint()).is_err_and(|fault| fault.is_out_of_space()) {
        thread::sleep(Duration::from_millis(10));
    }

    assert_has_log_to(&open(&Fixture::on_copy_of(&fixture.path()), NEXT_BOOT), 20);
    assert_eq!(*fixture.faults.lock(), [""; 0]);
}

#[test]
fn an_install_supersedes_a_checkpoint_that_waits_for_space() {
    let (fixture, peer) = (Fixture::new(), Fixture::new());
    let (store, _) = open_full(&fixture);
    let sender = open(&peer, THIS_BOOT);
    peer.apply(&sender, &log_to(30));

    fixture.wait(store.install(sender.build_snapshot().unwrap(), SOURCE)).unwrap();

    assert_has_log_to(&store, 30);
    assert_eq!(store.checkpoint_index(), Some(30));
}

#[test]
fn a_close_gives_up_a_checkpoint_that_waits_for_space_and_writes_no_later_one() {
    let fixture = Fixture::new();
    let (store, _) = open_full(&fixture);
    fixture.wait(store.apply(entries(21..=30), drop)).unwrap();
    store.close().unwrap();
    assert_has_log_to(&open(&fixture, NEXT_BOOT), 10);
}

#[test]
fn a_close_writes_nothing_that_the_log_could_lose() {
    let mut fixture = Fixture::new();
    fixture.log = FakeLog::flushed_to(15);
    let store = open_hooked(&fixture, |_, _| Ok(()));
    fixture.wait(store.apply(entries(11..=20), drop)).unwrap();
    store.close().unwrap();
    assert_has_log_to(&open(&fixture, NEXT_BOOT), 10);
}

#[test]
fn views_agree_with_their_position_while_layers_freeze_and_spill() {
    let fixture = Fixture::in_memory();
    let store = open_hooked(&fixture, |_, _| Ok(()));
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for index in 11..=400 {
                store.limit_memory(if index % 17 == 0 { 4 << 10 } else { 128 << 10 });
                fixture.wait(store.apply(entries(index..=index), drop)).unwrap();
                fixture.wait(store.settle()).unwrap();
            }
        });
        while !writer.is_finished() {
            let published = store.applied().borrow().index().unwrap();
            let view = store.view().unwrap();
            assert!(view.applied_index().unwrap() >= published);
            view.expect_sound().unwrap();
        }
    });
    assert_has_log_to(&store, 400);
}

#[test]
fn damage_that_is_found_while_a_store_closes_fails_the_close() {
    let fixture = Fixture::new();
    let store = open(&fixture, THIS_BOOT);
    store.shared.health.close();
    store.report_damage(&Fault::corrupt("read row", store.directory(), "a flipped bit"));
    assert!(store.close().is_err());
}
