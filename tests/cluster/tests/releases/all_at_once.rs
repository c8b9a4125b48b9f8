//! Tests the upgrade that works from every release: all nodes stop, and start with this build.

use api::cluster::{AdminOp, Setting};
use nix::sys::signal::Signal;
use serde_json::Value;
use tests::released::{self, V0_1, V0_2, V0_3, V0_4, V0_5, V0_6};
use tests::replicas::compare;
use tests::workload::Workload;
use tests::{Cluster, Command, NODES, Options, binary};

use super::{
    PROGRESS_MAX, READY_MAX, SIZE, cluster_of, has_voters, several_of_everything, start_with,
};
use crate::dev::{add_node, added};

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_1_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_2_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_3_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_4_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_5_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_6_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_6).await;
}

async fn upgrade_all_at_once(release: &'static str) {
    let mut cluster = cluster_of(release, NODES).await;
    several_of_everything(cluster.node(2), 1).await;
    let once = Command::append("kept-1", "once", "x").id("the-only-time");
    cluster.node(1).client.ok(&once).await;
    let all = Command::range("kept-1", "").with("limit", 1000);
    let before: Value = cluster.node(0).client.ok(&all).await.json();
    // Two nodes shut down cleanly, and the others are killed.
    cluster.node(0).terminate();
    cluster.node(1).terminate();
    cluster.kill_all();
    cluster.use_binary(&binary::path());
    cluster.resume(&[]).await;
    assert_eq!(cluster.node(3).client.ok(&all).await.json(), before);
    let again = cluster.node(4).client.ok(&once).await;
    assert!(again.is_replay(), "{again:?}");
    assert_eq!(again.triple().value, "x");
    has_voters(&cluster, NODES).await;
    compare(&cluster).await;

    // Every row, index entry and request leaves the group in which the release put it.
    let (library, client) = (cluster.library(), &cluster.node(0).client);
    let first = library.map(Some(1)).await.unwrap();
    assert!(first.groups.iter().map(|it| (it.shards.len(), it.nodes.len())).eq([(512, NODES); 2]));
    cluster.run_admin_op(AdminOp::AddGroup { replicas: None }).await;
    for gid in [1, 2] {
        cluster.run_admin_op(AdminOp::RemoveGroup { gid, last: None }).await;
        assert_eq!(client.ok(&all).await.json(), before);
    }
    let again = client.ok(&once).await;
    assert_eq!((again.is_replay(), again.group(), &*again.triple().value), (true, Some(3), "x"));
    assert_eq!(client.ok(&Command::find("kept-1", "two")).await.json()["entries"][0]["key"], "k4");
    assert_eq!(library.map(Some(1)).await.unwrap(), first);
    cluster.wait_idle().await;
    compare(&cluster).await;
}

/// Kills all nodes of release 0.1.0 under load. Returns the load, which keeps trying.
async fn killed_under_load(nodes: usize) -> (Cluster, Workload) {
    let mut cluster = cluster_of(V0_1, nodes).await;
    let load = Workload::start(cluster.clients(), "load", SIZE);
    load.wait_acknowledged(100, PROGRESS_MAX).await;
    cluster.kill_all();
    (cluster, load)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_old_node_delays_nothing_and_can_be_removed() {
    let (mut cluster, load) = killed_under_load(NODES).await;
    start_with(&mut cluster.nodes[..4], &binary::path());
    cluster.node(0).wait_ready(READY_MAX).await;
    load.wait_acknowledged(100, PROGRESS_MAX).await;

    cluster.run_admin_op(AdminOp::Remove(cluster.node(4).name.clone())).await;
    has_voters(&cluster, 3).await;

    cluster.nodes[4].command[0] = binary::path().display().to_string();
    let ended = cluster.node(4).run_to_end(&[], READY_MAX).await;
    assert_eq!(ended.code, Some(23), "upgraded too late: {}", ended.output);
    load.finish().await.verify(&cluster.clients_but(4)).await;
    compare(&cluster).await;
}

/// The node's previous incarnation never reports that it was upgraded.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_node_heals_when_it_comes_back_wiped_and_upgraded() {
    let (mut cluster, load) = killed_under_load(3).await;
    cluster.node(2).wipe();
    start_with(&mut cluster.nodes, &binary::path());

    assert_eq!(cluster.node(2).wait_id(READY_MAX).await, 4);
    has_voters(&cluster, 3).await;
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_keeps_four_voters_until_its_replicas_are_set() {
    let mut cluster = cluster_of(V0_1, 4).await;
    cluster.kill_all();
    start_with(&mut cluster.nodes, &binary::path());
    has_voters(&cluster, 4).await;
    assert_eq!(cluster.overview().await.settings.replicas, None);
    cluster.run_admin_op(AdminOp::Set(vec![Setting::Replicas(5)])).await;
    has_voters(&cluster, 3).await;

    // There is no way back.
    cluster.node(0).kill();
    cluster.nodes[0].command[0] = cluster.binary().display().to_string();
    let ended = cluster.node(0).run_to_end(&[], READY_MAX).await;
    assert!(ended.code > Some(0) && ended.output.contains("identity"), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dev_folder_of_the_first_release_can_grow() {
    let old = released::binary(V0_1).await;
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1).binary(&old)).await;
    cluster.end_dev(Signal::SIGTERM);

    cluster.use_binary(&binary::path());
    cluster.resume(&[]).await;
    assert_eq!(added(add_node(&cluster, &[]))["node_id"], 2);
}
