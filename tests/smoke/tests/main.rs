//! Kills nodes of real three-node clusters under checked writes.
//!
//! These tests need no program but `rdb`, and are light enough for an unoptimized build.
//! `tests/cluster` has their harness, and the thorough tests.

#![cfg(test)]

use std::time::Duration;

use tests::workload::{Size, Workload};
use tests::{Cluster, Options, replicas};

/// The longest wait for something that must happen.
const WAIT_MAX: Duration = Duration::from_secs(120);

const LOAD: Size = Size { writers: 4, put_writers: 1, readers: 1, keys: 20 };

/// The writes that show that a cluster serves.
const WRITES: usize = 100;

async fn start() -> (Cluster, Workload) {
    let options = Options::default().nodes(3).replicas(3).small_snapshots().alone();
    let cluster = Cluster::start_with(options).await;
    let load = Workload::start(cluster.clients(), "smoke", LOAD);
    load.wait_acknowledged(WRITES, WAIT_MAX).await;
    (cluster, load)
}

/// Checks that the cluster serves, has each acknowledged write once, and has equal replicas.
async fn verify(cluster: &Cluster, load: Workload) {
    load.wait_acknowledged(WRITES, WAIT_MAX).await;
    load.finish().await.verify(&cluster.clients()).await;
    replicas::compare(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_when_each_leader_is_killed() {
    let (cluster, load) = start().await;

    for group in cluster.groups() {
        let leader = cluster.leader(group).await;
        leader.kill();
        load.wait_acknowledged(WRITES, WAIT_MAX).await;
        leader.start_ready(WAIT_MAX).await;
    }

    verify(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_kill_of_all_nodes() {
    let (mut cluster, load) = start().await;

    cluster.kill_all();
    cluster.resume(&[]).await;

    verify(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_with_an_empty_disk_gets_its_data_back() {
    let (cluster, load) = start().await;

    let node = cluster.leader(1).await;
    node.kill();
    node.wipe();
    node.start_ready(WAIT_MAX).await;

    verify(&cluster, load).await;
}
