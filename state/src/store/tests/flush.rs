//! Tests a disk that fails at its k-th operation, for every k.

use std::io::Write;
use std::io::{self, Read, Seek};
use std::path::Path;
use std::sync::{Arc, Barrier};
use std::thread;

use disk::{Environment, Fault};
use heed::RwTxn;

use super::fixture::{Fixture, THIS_BOOT, applied, apply_durably, expected, log_to, shown};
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
                    .wait(apply_durably(&store, chunk.to_vec()))
                    .map_err(|fault| fault.to_string())?;
                *acknowledged += chunk.len();
            }
            store.build_snapshot().map_err(|fault| fault.to_string())?;
            store.close().map_err(|fault| fault.to_string())
        };
        let ended = run(&mut acknowledged);
        let store = fixture.open();
        let kept = applied(&store).map_or(0, |index| usize::try_from(index).unwrap() + 1);
        assert_eq!(kept, acknowledged, "effect {k}");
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
    assert_eq!(failures, 7, "open, five commits and a copy");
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

    fn copy(
        &self,
        environment: &Environment,
        to: &mut dyn Write,
        on_start: &mut dyn FnMut(u64),
    ) -> Result<(), Fault> {
        let mut whole = tempfile::tempfile().unwrap();
        LmdbFlush.copy(environment, &mut whole, on_start)?;
        whole.rewind().unwrap();
        io::copy(&mut Read::by_ref(&mut whole).take(1 << 14), to).unwrap();
        self.0.wait();
        self.0.wait();
        let _fails_once_the_reader_has_left = io::copy(&mut whole, to);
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
