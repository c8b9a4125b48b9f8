//! Tests that logs with another owner or an unknown format are rejected with a clear error.

use std::sync::Arc;

use wal::identity::Shutdown;
use wal::inspect::Inspector;
use wal::key::Key;
use wal::store::{Change, MemoryStore, Table};
use wal::{Driver, LmdbStore, OpenError, Store, Wal};

use crate::harness::{MAP_BYTES, identity, no_fault, options};

#[test]
fn another_clusters_log_is_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    Wal::open(dir.path(), identity(1), options(), no_fault).unwrap().close().unwrap();
    let error = Wal::open(dir.path(), identity(2), options(), no_fault).unwrap_err();
    let OpenError::Foreign { found, expected, .. } = &error else { panic!("{error}") };
    assert_eq!((*found, *expected), (identity(1), identity(2)));
    assert!(error.to_string().contains("belongs to cluster 0101"), "{error}");
    drop(error);
    Wal::open(dir.path(), identity(1), options(), no_fault).unwrap().close().unwrap();
}

#[test]
fn another_incarnation_of_the_directory_is_rejected() {
    let store = MemoryStore::new();
    let open = |identity| {
        Wal::on_store(Arc::new(store.clone()), identity, options(), Driver::Inline, no_fault)
    };
    drop(open(identity(1)).unwrap());
    let mut other = identity(1);
    other.incarnation.0[0] ^= 1;
    assert!(matches!(open(other), Err(OpenError::Foreign { .. })));
}

#[test]
fn another_releases_format_is_rejected() {
    let store = MemoryStore::new();
    let open =
        || Wal::on_store(Arc::new(store.clone()), identity(1), options(), Driver::Inline, no_fault);
    drop(open().unwrap());
    let record = 3_u32.to_be_bytes().to_vec().into();
    let newer = Change::Put { table: Table::System, key: Key::system("format"), record };
    store.apply(&[newer]).unwrap();
    let error = open().unwrap_err();
    assert!(matches!(error, OpenError::Format { found: 3, .. }), "{error}");
}

#[test]
fn entries_without_a_format_are_a_fault() {
    let store = MemoryStore::new();
    let key = Key::entry(api::GroupId(1), 0);
    let stray = Change::Put { table: Table::Log, key, record: b"stray".to_vec().into() };
    store.apply(&[stray]).unwrap();
    let error = Wal::on_store(Arc::new(store), identity(1), options(), Driver::Inline, no_fault);
    assert!(matches!(error, Err(OpenError::Fault(fault)) if fault.is_corruption()));
}

#[test]
fn the_clean_marker_exists_only_after_a_clean_close() {
    let store = MemoryStore::new();
    let left = || Inspector::on_store(Arc::new(store.clone())).system().unwrap().unwrap().shutdown;
    let open = || {
        Wal::on_store(Arc::new(store.clone()), identity(1), options(), Driver::Inline, no_fault)
            .unwrap()
    };
    let wal = open();
    assert_eq!(left(), Shutdown::Unclean);
    wal.close().unwrap();
    assert_eq!(left(), Shutdown::Clean);
    drop(open());
    assert_eq!(left(), Shutdown::Unclean);
}

#[test]
fn an_unclean_shutdown_is_remembered_across_a_close_only_on_request() {
    let store = MemoryStore::new();
    let open = || {
        Wal::on_store(Arc::new(store.clone()), identity(1), options(), Driver::Inline, no_fault)
            .unwrap()
    };
    let close_and_keep = |wal: Wal| {
        wal.keep_unclean();
        wal.close().unwrap();
    };

    close_and_keep(open());
    assert!(!open().was_unclean());

    // That opening was dropped without a close.
    close_and_keep(open());
    let wal = open();
    assert!(wal.was_unclean());

    wal.close().unwrap();
    assert!(!open().was_unclean());
}

#[test]
fn a_second_opening_in_this_process_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let wal = Wal::open(dir.path(), identity(1), options(), no_fault).unwrap();
    assert!(LmdbStore::open(dir.path(), MAP_BYTES).is_err());
    wal.close().unwrap();
    LmdbStore::open(dir.path(), MAP_BYTES).unwrap();
}
