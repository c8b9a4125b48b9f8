//! Tests that the first fault alone decides how the process ends.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;

use raft::host::clock::SystemClock;
use raft::host::storage::SnapshotTrigger;

use super::*;

struct Fixture {
    faults: Arc<Faults>,
    endings: Arc<Mutex<Vec<Fatal>>>,
    data: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let data = tempfile::tempdir().unwrap();
        let endings: Arc<Mutex<Vec<Fatal>>> = Arc::default();
        let seen = Arc::clone(&endings);
        let options = StorageOptions {
            map_bytes: 1 << 20,
            log_keep_entries: 0,
            snapshot: SnapshotTrigger { log_bytes: 1, log_bytes_max: 1, disk_millionths: 1 },
            disk_reserve_bytes: 0,
            disk_floor_bytes: 0,
            on_disk_floor: OnDiskFloor::Wait,
            auto_repair: true,
            always_verify: false,
            scrub_window: Duration::MAX,
        };

        let faults = Arc::new(Faults {
            data: data.path().to_owned(),
            options,
            clock: Arc::new(SystemClock),
            on_fatal: Arc::new(move |fatal| seen.lock().push(fatal)),
            has_failed: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
            repairs: Repairs::load(data.path()).unwrap(),
        });
        Self { faults, endings, data }
    }

    fn state(&self) -> PathBuf {
        self.data.path().join("state/1")
    }

    fn damage(&self) -> Fault {
        Fault::corrupt("read row", self.state(), "a flipped bit")
    }

    fn full_disk(&self) -> Fault {
        Fault::io("commit state", self.state(), io::ErrorKind::StorageFull.into())
    }

    fn failed_sync(&self) -> Fault {
        Fault::io("sync journal", self.data.path().join("replication"), io::Error::other("EIO"))
    }

    fn report(&self, faults: &[Fault]) {
        faults.iter().for_each(self.faults.reporter());
    }
}

#[test]
fn neither_an_echo_nor_a_later_fault_keeps_a_node_from_restarting() {
    for first in [Fixture::damage, Fixture::full_disk] {
        let fixture = Fixture::new();
        let echo = Fault::echo("use state", fixture.state(), "stopped by an earlier fault");

        fixture.report(&[echo, first(&fixture), fixture.failed_sync()]);

        assert!(matches!(fixture.endings.lock()[..], [Fatal::Restart(_)]));
    }
}

#[test]
fn damage_after_a_failed_sync_causes_no_restart_and_no_repair() {
    let fixture = Fixture::new();

    fixture.report(&[fixture.failed_sync(), fixture.damage()]);

    assert!(matches!(fixture.endings.lock()[..], [Fatal::Fault(_)]));
    assert!(!fixture.faults.repairs.is_pending(Part::State(GroupId(1))));
}

#[test]
fn one_start_learns_that_the_process_before_it_had_a_fault() {
    let fixture = Fixture::new();
    assert!(!fixture.faults.take_earlier_failure());

    fixture.report(&[fixture.failed_sync()]);

    assert!(fixture.faults.take_earlier_failure());
    assert!(!fixture.faults.take_earlier_failure());
}

#[test]
fn a_rewritten_log_is_reported_but_never_stops_the_node() {
    let fixture = Fixture::new();

    for _ in 0..5 {
        fixture.faults.record_rewrite("a damaged sector".to_owned());
    }

    let repairs = fixture.faults.repairs.report(SystemClock.wall_ms());
    assert!(!repairs.is_empty() && repairs.iter().all(|repair| repair.finished));
    assert!(fixture.endings.lock().is_empty());
}
