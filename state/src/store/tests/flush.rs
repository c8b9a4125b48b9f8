//! Tests a disk that fails at its k-th operation, for every k.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::Path;
use std::sync::{Arc, Barrier};
use std::thread;

use disk::fault::Cause;
use disk::{Environment, Fault};
use heed::RwTxn;
use parking_lot::Mutex;

use super::fixture::{
    Fixture, THIS_BOOT, applied, apply_and_settle, entry, expected, log_to, shown,
};
use crate::files::flush::{FailingFlush, Flush, LmdbFlush};
use crate::store::{OpenOptions, Store};

/// A failed store recovers from its log whatever it did not make durable.
#[test]
fn a_disk_that_fails_once_stops_the_store_and_loses_nothing_acknowledged() {
    let log = log_to(12);
    let mut failures = 0;
    for k in 1.. {
        let fixture = Fixture::new();
        let flush = Arc::new(FailingFlush::new(LmdbFlush, k, false));
        let options = OpenOptions { flush, ..fixture.options(THIS_BOOT) };
        let mut acknowledged = 0;
        let run = |acknowledged: &mut usize| -> Result<(), String> {
            let store = Store::open(&fixture.path(), options).map_err(|error| error.to_string())?;
            for chunk in log.chunks(3) {
                fixture
                    .wait(apply_and_settle(&store, chunk.to_vec()))
                    .map_err(|fault| fault.to_string())?;
                *acknowledged += chunk.len();
            }
            store.build_snapshot().map_err(|fault| fault.to_string())?;
            store.close().map_err(|fault| fault.to_string())
        };
        let ended = run(&mut acknowledged);
        let store = fixture.open();
        let kept = applied(&store).map_or(0, |index| usize::try_from(index).unwrap() + 1);
        // A failed commit discards the state, and the only snapshot is taken after the last entry.
        assert_eq!(kept, if k <= 6 { 0 } else { log.len() }, "effect {k}");
        assert!(acknowledged <= log.len());
        if kept < log.len() {
            fixture.apply(&store, &log[kept..]);
        }
        assert_eq!(shown(&store), expected(&log), "effect {k}");
        match ended {
            Err(why) => assert!(why.contains("injected"), "effect {k}: {why}"),
            Ok(()) => break,
        }
        failures += 1;
    }
    assert_eq!(failures, 8, "open, five commits, a copy and the sync of the close");
}

/// A flush whose next commit fails once a cause is set.
#[derive(Default)]
struct Broken(Mutex<Option<Cause>>);

impl Flush for Broken {
    fn commit(&self, txn: RwTxn<'_>, path: &Path) -> Result<(), Fault> {
        let Some(cause) = self.0.lock().take() else { return LmdbFlush.commit(txn, path) };
        Err(Fault { operation: "commit state", path: path.to_owned(), cause })
    }

    fn sync(&self, environment: &Environment) -> Result<(), Fault> {
        LmdbFlush.sync(environment)
    }

    fn copy(&self, environment: &Environment, to: &mut File) -> Result<(), Fault> {
        LmdbFlush.copy(environment, to)
    }
}

/// Opens a store, and fails its commit of entry 6 with `cause`. Returns the applied index after
/// reopening it on the same boot.
fn applied_after(
    cause: Cause,
    before: impl FnOnce(&Path),
    after: impl FnOnce(&Path),
) -> Option<u64> {
    let fixture = Fixture::new();
    let flush = Arc::new(Broken::default());
    let options = OpenOptions { flush: flush.clone(), ..fixture.options(THIS_BOOT) };
    let store = Store::open(&fixture.path(), options).unwrap();
    fixture.apply(&store, &log_to(5));
    before(&fixture.path());
    *flush.0.lock() = Some(cause);
    fixture.wait(apply_and_settle(&store, vec![entry(6)])).unwrap_err();
    drop(store);
    after(&fixture.path());
    applied(&fixture.open())
}

#[test]
fn an_environment_is_not_kept_after_a_write_that_the_disk_did_not_take() {
    let nothing = |_: &Path| {};
    let broken = || Cause::Io(io::Error::other("injected failure"));
    assert_eq!(applied_after(broken(), nothing, nothing), None);
    let full = Cause::Lmdb(heed::Error::Mdb(heed::MdbError::MapFull));
    assert_eq!(applied_after(full, nothing, nothing), Some(5));
    assert_eq!(applied_after(Cause::Corrupt("a row".into()), nothing, nothing), Some(5));

    // Writing the new marker fails too.
    let in_the_way = |folder: &Path| folder.join("marker.tmp");
    let block = |folder: &Path| fs::create_dir(in_the_way(folder)).unwrap();
    let clear = |folder: &Path| {
        assert!(!folder.join("data.mdb").exists());
        fs::remove_dir(in_the_way(folder)).unwrap();
    };
    assert_eq!(applied_after(broken(), block, clear), None);
}

/// Pauses in the middle of a copy until the test has reached the barrier twice.
struct HeldCopy(Barrier);

impl Flush for HeldCopy {
    fn commit(&self, txn: RwTxn<'_>, path: &Path) -> Result<(), Fault> {
        LmdbFlush.commit(txn, path)
    }

    fn sync(&self, environment: &Environment) -> Result<(), Fault> {
        LmdbFlush.sync(environment)
    }

    fn copy(&self, environment: &Environment, to: &mut File) -> Result<(), Fault> {
        let mut whole = tempfile::tempfile().unwrap();
        LmdbFlush.copy(environment, &mut whole)?;
        whole.rewind().unwrap();
        io::copy(&mut Read::by_ref(&mut whole).take(1 << 14), to).unwrap();
        self.0.wait();
        self.0.wait();
        io::copy(&mut whole, to).unwrap();
        Ok(())
    }
}

#[test]
fn a_store_that_closes_does_not_wait_for_a_snapshot() {
    let fixture = Fixture::new();
    let flush = Arc::new(HeldCopy(Barrier::new(2)));
    let options = OpenOptions { flush: flush.clone(), ..fixture.options(THIS_BOOT) };
    let store = Store::open(&fixture.path(), options).unwrap();
    fixture.apply(&store, &log_to(30));
    thread::scope(|scope| {
        let build = scope.spawn(|| store.build_snapshot());
        flush.0.wait();
        let close = scope.spawn(|| store.close());
        while store.view().is_ok() {
            thread::yield_now();
        }
        flush.0.wait();
        assert!(build.join().unwrap().is_err());
        close.join().unwrap().unwrap();
    });
    assert_eq!(*fixture.faults.lock(), [""; 0]);
}
