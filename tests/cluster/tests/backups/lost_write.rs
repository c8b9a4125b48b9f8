//! Tests backups of a replica whose disk has lost a write, so that it has an old but valid row.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use api::wire::etcd::SnapshotRequest;
use api::wire::etcd::maintenance_client::MaintenanceClient;
use client::collections::Layout;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use tests::damage::positions;
use tests::deadline::until;
use tests::{Cluster, Node, Options};

use crate::etcd_import::Store;

const WAIT_MAX: Duration = Duration::from_secs(90);

/// The collection that etcd's API serves.
const NAME: &str = "etcd";
const OLD: &str = "the first balance";
const NEW: &str = "the later balance";
const MISMATCH: &str = "do not match their digests";

/// A stored row of an ordered collection has a version, a flag, an expiry, a checksum and a lineage
/// before its value.
const HEAD_BYTES: usize = 8 + 1 + 8 + 16 + 24;

/// Returns the offset and the bytes of each stored row with this value in the node's state.
fn stored_rows(node: &Node, value: &str) -> Vec<(u64, Vec<u8>)> {
    let path = node.state(1).join("data.mdb");
    let file = File::open(&path).unwrap();
    let read = |at: u64| {
        let start = at - HEAD_BYTES as u64;
        let mut row = vec![0; HEAD_BYTES + value.len()];
        file.read_exact_at(&mut row, start).unwrap();
        (start, row)
    };

    // The change log has the value too, but not after this flag and expiry.
    let is_row = |(_, row): &(u64, Vec<u8>)| row[8..17] == [1, 0, 0, 0, 0, 0, 0, 0, 0];
    positions(&path, value).into_iter().map(read).filter(is_row).collect()
}

/// Writes a row twice, and gives the leader its first version back. Returns that node.
async fn lose_a_write(cluster: &Cluster) -> &Node {
    let client = cluster.library();
    client.create_collection_with(NAME, Layout::Ordered, None).await.unwrap();
    client.kv(NAME).put("account", OLD).await.unwrap();
    let leader = cluster.leader(1).await;
    let stored = async || stored_rows(leader, OLD).pop().ok_or("it has no row".to_owned());
    let (_, old) = until("a checkpoint", WAIT_MAX, stored).await;

    client.kv(NAME).put("account", NEW).await.unwrap();
    let file = File::options().write(true).open(leader.state(1).join("data.mdb")).unwrap();
    let get = format!("rdbctl -e {} get {NAME} account", leader.client.base());
    until("a stale read", WAIT_MAX, async || {
        stored_rows(leader, NEW).iter().for_each(|(at, _)| file.write_all_at(&old, *at).unwrap());
        let read = cluster.shell(&get);
        read.out.contains(OLD).then_some(()).ok_or(read.out + &read.err)
    })
    .await;
    leader
}

async fn wait_repaired(node: &Node) {
    until("a repair", WAIT_MAX, async || {
        node.log().contains("repaired damage to the state").then_some(()).ok_or(node.log())
    })
    .await;
    node.wait_ready(WAIT_MAX).await;
}

/// Checks that `source` verifies, and has the last acknowledged value.
async fn assert_current(cluster: &Cluster, source: &str) {
    cluster.shell(&format!("rdbctl backup verify {source}")).ok();
    cluster.shell(&format!("rdbctl collections restore {NAME} --from {source} --into copy")).ok();
    assert_eq!(cluster.library().kv("copy").get("account").await.unwrap().unwrap().value, NEW);
}

/// Y1.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_fails_at_a_stale_row_and_succeeds_after_the_repair() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let leader = lose_a_write(&cluster).await;

    // On a slow machine, the node may restart before it has told the client why.
    let failed = cluster.shell("rdbctl backup ./saved");
    assert!(failed.err.contains("backup failed"), "{failed:?}");
    assert!(!cluster.root().join("saved").exists());

    wait_repaired(leader).await;
    assert!(leader.log().contains(MISMATCH), "{}", leader.log());
    cluster.rdbctl_eventually("backup ./saved").await;
    assert_current(&cluster, "saved").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_etcd_snapshot_fails_at_a_stale_row_and_succeeds_after_the_repair() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let node = lose_a_write(&cluster).await;
    let save = async || {
        let mut client = MaintenanceClient::new(Store::of_rdb(&cluster).0);
        let responses = client.snapshot(SnapshotRequest {}).await?.into_inner();
        responses.map_ok(|response| response.blob.to_vec()).try_concat().await
    };

    assert!(save().await.is_err());

    wait_repaired(node).await;
    assert!(node.log().contains(MISMATCH), "{}", node.log());
    let snapshot = save().await.unwrap();
    assert!(snapshot.windows(NEW.len()).any(|window| window == NEW.as_bytes()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_backup_with_a_stale_row_fails_to_verify_but_yields_its_other_collections() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    cluster.shell(&format!("rdbctl put stale account '{NEW}' && rdbctl put intact key 1")).ok();
    cluster.shell("rdbctl backup ./saved").ok();

    let path = cluster.root().join("saved");
    let mut bytes = Vec::new();
    GzDecoder::new(File::open(&path).unwrap()).read_to_end(&mut bytes).unwrap();
    bytes.truncate(bytes.len() - Sha256::output_size());
    let at = bytes.windows(NEW.len()).position(|window| window == NEW.as_bytes()).unwrap();
    bytes[at..at + OLD.len()].copy_from_slice(OLD.as_bytes());
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&bytes).unwrap();
    packed.write_all(&Sha256::digest(&bytes)).unwrap();
    fs::write(&path, packed.finish().unwrap()).unwrap();

    cluster.shell("rdbctl backup verify saved").fails(1, MISMATCH);
    cluster.shell("rdbctl collections restore stale --from saved --into copy").fails(1, MISMATCH);
    cluster.shell("rdbctl collections restore intact --from saved --into copy").ok();
}
