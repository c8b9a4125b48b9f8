//! Tests the cases of snapshots that a real etcd does not produce at will.

use std::io::Cursor;
use std::time::Duration;

use api::query::Stats;
use api::row::{LeaseId, Lineage, Row};
use api::wire::etcd::KeyValue;
use bbolt::BucketSize;
use fuzz::{Taken, Target};
use prost::Message;

use super::*;

const REVISION: u64 = 1 << 62;

/// A row whose numbers have their longest encodings.
fn row(key: u32, lease: u64) -> Row {
    let lineage = Some(Lineage { created: REVISION, writes: REVISION, lease: LeaseId::new(lease) });
    let key = key.to_be_bytes().to_vec().into();
    Row { key, value: "value".into(), version: REVISION, ttl_ms: None, lineage }
}

/// A snapshot with these rows, and with the lease `u64::MAX`.
fn snapshot(rows: &[Row]) -> Vec<u8> {
    let bytes = rows.iter().map(|row| row.bytes() as u64).sum();
    let stats = Stats { rows: rows.len() as u64, bytes, leases: 1, ..Stats::default() };
    let mut writer = SnapshotWriter::new(REVISION + 1, &stats, false).unwrap();
    rows.iter().for_each(|row| writer.add_row(row.clone()));
    writer.end_rows();
    writer.add_lease(LeaseId::new(u64::MAX).unwrap(), 2_001);
    writer.end_leases();
    Vec::from_iter(std::iter::from_fn(|| writer.next_blob())).concat()
}

fn read(file: &[u8]) -> Result<(Snapshot, Vec<KeyValue>), SnapshotError> {
    let snapshot = Snapshot::open(Cursor::new(file))?;
    let pairs = snapshot.read_page(Cursor::new(file), 0, usize::MAX)?;
    Ok((snapshot, pairs))
}

#[test]
fn rows_of_one_revision_with_the_longest_numbers_are_read_back() {
    let rows = Vec::from_iter((0..5_000).map(|key| row(key, u64::MAX)));
    let (snapshot, pairs) = read(&snapshot(&rows)).unwrap();
    assert_eq!(pairs, Vec::from_iter(rows.into_iter().map(KeyValue::from)));
    assert_eq!(snapshot.revision, REVISION + 1);
    assert_eq!(Vec::from_iter(snapshot.leases.into_values()), [Duration::from_secs(3)]);
}

#[test]
fn a_key_whose_lease_is_missing_has_no_lease() {
    let (snapshot, pairs) = read(&snapshot(&[row(1, 5)])).unwrap();
    assert_eq!(snapshot.orphans, 1);
    assert_eq!(pairs, [row(1, 0).into()]);
}

#[test]
fn a_truncated_snapshot_is_rejected_unless_exactly_its_digest_is_missing() {
    let whole = snapshot(&[row(1, 0)]);
    assert!(!read(&whole[..whole.len() - 32]).unwrap().0.has_digest);
    for missing in [1, 33, 512, 32 + 4_096, whole.len()] {
        let result = read(&whole[..whole.len() - missing]);
        assert!(matches!(result, Err(SnapshotError::Damaged(_))), "{missing}");
    }
}

#[test]
fn fuzz_etcd_snapshots() {
    // A digest would reject every change before the records are read.
    let mut file = bbolt::Writer::new(512, &[BucketSize { entries: 3, bytes: 200 }; 3]);
    let pair = KeyValue::from(row(1, 5)).encode_to_vec();
    file.put(&[&encode_revision(2, 0)[..], b"t"].concat(), &pair);
    file.put(&encode_revision(REVISION, 0), &pair);
    // The record that `--bump-revision` adds.
    file.put(&encode_revision(REVISION + 1_000, 0), &[]);
    file.end_bucket(KEYS);
    file.put(&5_u64.to_be_bytes(), &LeaseRecord { id: 5, ttl_seconds: 9 }.encode_to_vec());
    file.end_bucket(LEASES);
    file.put(COMPACTIONS[0], &encode_revision(2, 0));
    file.end_bucket(META);
    Target::new("etcd snapshots", [file.take(usize::MAX)])
        .memory(|bytes| (128 << 10) + 16 * bytes)
        .run(|input| input.decode(read).map_or_else(Taken::refused, |_| Taken::Read));
}

fn convert(rows: &[Row], name: &str) -> Result<Conversion<Cursor<Vec<u8>>>, SnapshotError> {
    Conversion::open(Cursor::new(snapshot(rows)), name, 0, |_| {})
}

#[test]
fn a_converted_snapshot_passes_the_checks_of_a_backup() {
    let rows =
        Vec::from_iter((0..9_000).map(|key| row(key, if key < 1_500 { u64::MAX } else { 0 })));
    let mut conversion = convert(&rows, "etcd").unwrap();

    let extension = Some(&conversion.extension);
    let mut writer = crate::Writer::begin(Vec::new(), &conversion.manifest, extension).unwrap();
    while let Some(part) = conversion.part().unwrap() {
        writer.add(api::backup::frame(&part)).unwrap();
    }
    let summary = writer.finish().unwrap();
    assert_eq!((summary.collections, summary.rows, summary.leases), (1, 9_000, 1));
}

#[test]
fn only_the_same_keys_in_the_same_collection_resume_a_restore() {
    let id = |key, name| convert(&[row(key, 0)], name).unwrap().manifest.id;
    assert_eq!(id(1, "etcd"), id(1, "etcd"));
    assert_ne!(id(1, "etcd"), id(2, "etcd"));
    assert_ne!(id(1, "etcd"), id(1, "events"));
}

#[test]
fn a_key_above_the_limit_fails_a_conversion() {
    let long = Row { key: vec![b'k'; api::limits::KEY_BYTES_MAX + 1].into(), ..row(0, 0) };
    let error = convert(&[long], "etcd").unwrap_err();
    assert!(matches!(error, SnapshotError::OverLimit(_)), "{error}");
}
