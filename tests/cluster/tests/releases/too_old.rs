//! Tests this build beside nodes that do not support the minimum cluster version.

use std::fs::{self, File};

use api::version::{MINIMUM, PREVIOUS_RELEASE};
use tests::deadline::until;
use tests::released::{self, V0_1, V0_4, V0_6};
use tests::replicas::compare;
use tests::workload::Workload;
use tests::{Cluster, Command, NODES, Node, Options, binary, shell};

use super::{
    PROGRESS_MAX, READY_MAX, SIZE, cluster_of, has_voters, start_with,
    wait_until_status_names_as_too_old,
};
use crate::backup::RESTORE;

#[tokio::test(flavor = "multi_thread")]
async fn beside_an_old_majority_a_node_serves_nothing_and_can_go_back() {
    for release in [V0_1, V0_4] {
        let mut cluster = cluster_of(release, 3).await;
        let load = Workload::start(cluster.clients_but(0), "load", SIZE);
        cluster.node(0).terminate();
        start_with(&mut cluster.nodes[..1], &binary::path());

        let cause = format!("{}, {} is too old", cluster.node(1).name, cluster.node(2).name);
        let advice = format!("first put {PREVIOUS_RELEASE} on the nodes that run");
        cluster.node(0).wait_reason(&[&cause, &advice], READY_MAX).await;
        let response = cluster.node(0).client.response_to(&Command::put_key("c", "k", "v")).await;
        assert_eq!((response.status, response.header("rdb-applied")), (503, "no"), "{response:?}");
        load.wait_acknowledged(100, PROGRESS_MAX).await;

        cluster.node(0).terminate();
        start_with(&mut cluster.nodes[..1], &released::binary(release).await);
        cluster.node(0).wait_ready(READY_MAX).await;
        load.finish().await.verify(&cluster.clients()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_majority_serves_without_an_old_node_that_keeps_running() {
    let mut cluster = cluster_of(V0_4, 3).await;
    let load = Workload::start(cluster.clients(), "load", SIZE);
    load.wait_acknowledged(50, PROGRESS_MAX).await;

    cluster.nodes[..2].iter().for_each(Node::kill);
    start_with(&mut cluster.nodes[..2], &binary::path());
    wait_until_status_names_as_too_old(&cluster, cluster.node(2), PREVIOUS_RELEASE).await;
    cluster.node(0).wait_ready(READY_MAX).await;
    load.wait_acknowledged(100, PROGRESS_MAX).await;

    // It would have stopped at the entry that raised the version.
    let old_status = cluster.node(2).status().await.unwrap();
    assert_eq!(old_status.cluster.unwrap().level, MINIMUM - 1);

    cluster.node(2).terminate();
    start_with(&mut cluster.nodes[2..], &binary::path());
    cluster.node(2).wait_ready(READY_MAX).await;
    has_voters(&cluster, 3).await;
    cluster.shell("rdbctl wait --for 2m").ok();
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_version_does_not_rise_while_a_group_needs_an_old_node() {
    let old = released::binary(V0_4).await;
    let options = Options::default().nodes(NODES).groups(5).replicas(3);
    let mut cluster = Cluster::start_with(options.binary(&old)).await;
    cluster.wait_idle().await;

    // Two voters of a data group stay old, of which at most one votes in the meta group.
    let names = |nodes: Vec<&Node>| Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
    let meta = names(cluster.voters(0).await);
    let mut staying = Vec::new();
    for gid in 1..=5 {
        let mut voters = names(cluster.voters(gid).await);
        voters.sort_by_key(|name| meta.contains(name));
        if !meta.contains(&voters[0]) {
            staying = voters[..2].to_vec();
        }
    }
    assert_eq!(staying.len(), 2, "all groups have the voters {meta:?}");

    cluster.nodes.sort_by_key(|node| staying.contains(&node.name));
    cluster.nodes[..3].iter().for_each(Node::kill);
    start_with(&mut cluster.nodes[..3], &binary::path());
    let upgraded = &cluster.nodes[0];
    upgraded.wait_reason(&["is too old", "would lose its majority"], 3 * READY_MAX).await;

    // Nodes that have died hold nothing back.
    cluster.nodes[3..].iter().for_each(Node::kill);
    until("the minimum version", 3 * READY_MAX, async || {
        let level = upgraded.status().await?.cluster.map(|overview| overview.level);
        if level == Some(MINIMUM) { Ok(()) } else { Err(format!("{level:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_new_node_raises_the_version_at_which_0_6_waits_for_a_dead_node() {
    let previous = released::binary(V0_6).await;
    let mut cluster = cluster_of(V0_4, NODES).await;
    cluster.kill_all();
    start_with(&mut cluster.nodes[..4], &previous);
    cluster.node(0).wait_ready(READY_MAX).await;
    let load = Workload::start(cluster.clients_but(4), "load", SIZE);
    load.wait_acknowledged(50, PROGRESS_MAX).await;
    assert_eq!(cluster.overview().await.level, MINIMUM - 1);

    for program in [binary::path(), previous] {
        cluster.node(0).terminate();
        start_with(&mut cluster.nodes[..1], &program);
        cluster.node(0).wait_ready(READY_MAX).await;
        cluster.wait_overview("the minimum version", |overview| overview.level == MINIMUM).await;
        load.wait_acknowledged(50, PROGRESS_MAX).await;
    }
    load.finish().await.verify(&cluster.clients_but(4)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_that_the_other_nodes_are_too_old() {
    let mut cluster = cluster_of(V0_4, 3).await;
    cluster.shell("rdbctl backup ./file").ok();
    cluster.kill_all();
    cluster.nodes.iter().for_each(Node::wipe);
    cluster.nodes[1..].iter().for_each(Node::start);

    let log = cluster.root().join("restore.log");
    let mut restore = shell::program(cluster.root(), "rdb");
    restore.args(RESTORE.split(' ').skip(1)).stderr(File::create(&log).unwrap());
    let mut restore = restore.spawn().unwrap();
    let cause = format!("{}, {} is too old", cluster.node(1).name, cluster.node(2).name);
    until("the cause", 3 * READY_MAX, async || {
        let text = fs::read_to_string(&log).unwrap();
        if text.contains(&cause) { Ok(()) } else { Err(text) }
    })
    .await;
    restore.kill().and_then(|()| restore.wait()).unwrap();
}
