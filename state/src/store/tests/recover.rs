//! Tests recovery: markers, corrupt and foreign directories, and lost state.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use api::{ClusterId, GroupId, Incarnation};

use super::fixture::{
    CLUSTER, Fixture, NEXT_BOOT, SOURCE, THIS_BOOT, applied, entry, expected, log_to, shown,
};
use crate::inspect::{self, Depth};
use crate::store::recovery::{self, OpenError};
use crate::store::{OpenOptions, Store};

#[test]
fn an_unsynced_state_is_kept_on_the_same_boot_and_is_durable_from_then_on() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(5));

    let rebooted = Fixture::on_unsynced_copy_of(&fixture.path());
    assert_eq!(applied(&rebooted.open_on(NEXT_BOOT).unwrap()), None);

    let upgraded = Fixture::on_unsynced_copy_of(&fixture.path());
    let _running = upgraded.open();
    let crashed = Fixture::on_copy_of(&upgraded.path());
    assert_eq!(applied(&crashed.open_on(NEXT_BOOT).unwrap()), Some(5));
}

#[test]
fn a_torn_environment_of_another_boot_is_never_read() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(5));
    store.build_snapshot().unwrap();
    fixture.apply(&store, &log_to(9)[6..]);
    let crashed = Fixture::on_unsynced_copy_of(&fixture.path());
    let data = crashed.path().join("data.mdb");
    let mut torn = fs::read(&data).unwrap();
    torn.truncate(torn.len() / 2);
    torn[..4096].fill(0xff);
    fs::write(&data, torn).unwrap();
    let store = crashed.open_on(NEXT_BOOT).unwrap();
    assert_eq!(applied(&store), Some(5));
    assert_eq!(shown(&store), expected(&log_to(5)));
}

#[test]
fn a_damaged_snapshot_is_passed_over_for_the_one_before() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(5));
    store.build_snapshot().unwrap();
    fixture.apply(&store, &log_to(9)[6..]);
    let newest = store.build_snapshot().unwrap();
    let crashed = Fixture::on_unsynced_copy_of(&fixture.path());
    let path = crashed.path().join(newest.name());
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, bytes).unwrap();
    let store = crashed.open_on(NEXT_BOOT).unwrap();
    assert_eq!(applied(&store), Some(5));
    assert_eq!(store.newest_snapshot().unwrap().unwrap().header().last_index(), Some(5));
}

#[test]
fn foreign_and_unmarked_state_is_rejected() {
    let fixture = Fixture::new();
    fixture.open().close().unwrap();
    let own = fixture.options(THIS_BOOT);
    let foreign = [
        OpenOptions { cluster: ClusterId([8; 16]), ..own.clone() },
        OpenOptions { group: GroupId(3), ..own.clone() },
        OpenOptions { incarnation: Incarnation([8; 16]), ..own.clone() },
    ];
    for options in foreign {
        let error = Store::open(&fixture.path(), options).err().unwrap();
        assert!(matches!(error, OpenError::Foreign { .. }), "{error}");
    }
    fs::remove_file(fixture.path().join("marker")).unwrap();
    let error = Store::open(&fixture.path(), own.clone()).err().unwrap();
    assert!(matches!(error, OpenError::Unmarked { .. }), "{error}");
    let later = disk::sealed::seal(br#"{"format": 9, "shape": "other"}"#);
    fs::write(fixture.path().join("marker"), later).unwrap();
    let error = Store::open(&fixture.path(), own).err().unwrap();
    assert!(matches!(error, OpenError::Format { found: 9, .. }), "{error}");
}

#[test]
fn state_under_another_groups_marker_is_rejected() {
    let fixture = Fixture::new();
    fixture.open().close().unwrap();
    let other = Fixture::new();
    let options = OpenOptions { group: GroupId(3), ..other.options(THIS_BOOT) };
    Store::open(&other.path(), options.clone()).unwrap().close().unwrap();
    fs::copy(fixture.path().join("data.mdb"), other.path().join("data.mdb")).unwrap();
    let error = Store::open(&other.path(), options).err().unwrap();
    assert!(matches!(error, OpenError::Foreign { what: "cluster or group", .. }), "{error}");
}

#[test]
fn state_that_its_log_cannot_reach_is_rejected_and_rebuilt_from_a_peer() {
    let fixture = Fixture::new();
    *fixture.log.purged.lock() = Some(12);
    let error = fixture.open_on(THIS_BOOT).err().unwrap();
    let OpenError::Lost(lost) = &error else { panic!("{error}") };
    assert_eq!((lost.applied, lost.purged), (None, 12));
    assert!(error.to_string().contains("rdb rebuild-state --config <file> --group 0"));

    let peer = Fixture::new();
    let peers = peer.open();
    peer.apply(&peers, &log_to(15));
    let snapshot = peers.build_snapshot().unwrap();
    recovery::rebuild(&fixture.path(), CLUSTER, GroupId::META, snapshot.path(), SOURCE).unwrap();
    let store = fixture.open();
    assert_eq!(crate::source::read(&fixture.path()), Some(SOURCE));
    assert_eq!(applied(&store), Some(15));
    assert_eq!(shown(&store), expected(&log_to(15)));
    let newest = store.listed_snapshot().unwrap().header().last_index();
    let check = |purged| recovery::check(GroupId::META, applied(&store), Some(purged), newest);
    assert_eq!(check(15), Ok(()));
    assert!(check(16).is_err());
}

#[test]
fn a_foreign_snapshot_rebuilds_nothing() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(5));
    let snapshot = store.build_snapshot().unwrap();
    store.close().unwrap();
    let other = Fixture::new();
    other.open().close().unwrap();
    let rebuilt = recovery::rebuild(&other.path(), CLUSTER, GroupId(4), snapshot.path(), SOURCE);
    assert!(rebuilt.unwrap_err().to_string().contains("belongs to group 0"));
    assert!(other.path().join("data.mdb").exists());
}

#[test]
fn work_in_progress_is_forgotten_and_a_transfer_is_not() {
    let fixture = Fixture::new();
    fixture.open().close().unwrap();
    let (scratch, incoming) = (fixture.path().join("scratch"), fixture.path().join("incoming"));
    fs::create_dir_all(scratch.join("build")).unwrap();
    fs::write(scratch.join("build/data.mdb"), b"half a copy").unwrap();
    let name = format!("state_{}.gz", "ab".repeat(32));
    fs::write(incoming.join(&name), b"half a file").unwrap();
    let store = fixture.open();
    assert!(!scratch.exists());
    assert_eq!(fs::read(store.incoming(&name).unwrap()).unwrap(), b"half a file");
    // Another transfer takes its place.
    let next = format!("state_{}.gz", "cd".repeat(32));
    store.incoming(&next).unwrap();
    assert!(!incoming.join(&name).exists());
}

#[test]
fn a_stopped_nodes_folder_is_described() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(9));
    store.build_snapshot().unwrap();
    store.close().unwrap();
    let report = inspect::inspect_directory(&fixture.path(), Depth::Verify).unwrap();
    assert!(report.marker.unwrap().clean);
    let environment = report.environment.unwrap();
    assert_eq!((environment.cluster, environment.group), (Some(CLUSTER), Some(GroupId::META)));
    assert_eq!(environment.applied.map(|last| last.index), Some(9));
    assert_eq!(*environment.meta.unwrap(), expected(&log_to(9)));
    assert!(environment.scrub.unwrap().is_sound());
    let meta = environment.tables.iter().find(|table| table.name == "meta").unwrap();
    assert!(meta.entries > 1024 && meta.bytes > 0);
    assert_eq!(report.snapshots.len(), 1);
    let snapshot = &report.snapshots[0];
    assert_eq!(snapshot.file.as_ref().unwrap().header().last_index(), Some(9));
    assert!(matches!(snapshot.content, Some(Ok(()))));
    // The inspection changed nothing.
    assert_eq!(applied(&fixture.open()), Some(9));
}

/// In the child process: the folder that the parent has open.
const INSPECT_DIR: &str = "RDB_TEST_INSPECT_DIR";

#[test]
fn a_running_nodes_folder_is_described_from_another_process() {
    if let Some(folder) = std::env::var_os(INSPECT_DIR) {
        let report = inspect::inspect_directory(Path::new(&folder), Depth::Verify).unwrap();
        assert!(report.marker.unwrap().clean);
        let environment = report.environment.unwrap();
        assert!(environment.applied.map(|last| last.index) >= Some(9));
        assert!(environment.scrub.unwrap().is_sound());
        return;
    }
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(9));
    let this_test = std::thread::current().name().unwrap().to_owned();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &this_test])
        .env(INSPECT_DIR, fixture.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut next = 10;
    let exit_status = loop {
        fixture.apply(&store, &[entry(next)]);
        next += 1;
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
    };
    assert!(exit_status.success());
    store.close().unwrap();
}

#[test]
fn a_stopped_nodes_folder_is_read_by_the_systems_tools() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(9));
    let snapshot = store.build_snapshot().unwrap();
    store.close().unwrap();
    let run = |tool: &str, arguments: &[&std::ffi::OsStr]| {
        let output = Command::new(tool).args(arguments).output();
        // Not every machine has the tools.
        output.ok().map(|output| (output.status.success(), output.stdout))
    };
    if let Some((succeeded, described)) = run("mdb_stat", &["-a".as_ref(), fixture.path().as_ref()])
    {
        assert!(succeeded);
        let described = String::from_utf8(described).unwrap();
        assert!(described.contains("Status of meta"), "{described}");
        assert!(described.contains("Entries: 1036"), "{described}");
    }
    if let Some((succeeded, unpacked)) = run("zcat", &[snapshot.path().as_ref()]) {
        assert!(succeeded);
        assert_eq!(unpacked.len() as u64, snapshot.header().raw_bytes);
    }
}

#[test]
fn a_state_larger_than_what_a_peer_may_send_comes_back_from_its_own_snapshot() {
    let fixture = Fixture::new();
    let store = fixture.open();
    fixture.apply(&store, &log_to(30));
    let snapshot = store.build_snapshot().unwrap();
    let mut crashed = Fixture::on_unsynced_copy_of(&fixture.path());
    *crashed.log.purged.lock() = Some(30);
    crashed.snapshot_raw_bytes_max = snapshot.header().raw_bytes - 1;
    let store = crashed.open_on(NEXT_BOOT).unwrap();
    assert_eq!(applied(&store), Some(30));
}

#[test]
fn a_peer_may_send_any_state_that_a_map_can_hold() {
    const LARGEST_MAP_SIZE: u64 = 1 << 40;
    let (incarnation, log) = (Incarnation([1; 16]), Fixture::new().log);
    let options = OpenOptions::new(CLUSTER, GroupId::META, incarnation, THIS_BOOT.to_owned(), log);
    assert!(options.snapshot_raw_bytes_max > LARGEST_MAP_SIZE);
}
