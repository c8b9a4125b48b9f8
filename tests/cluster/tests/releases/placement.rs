//! Tests that a cluster of release 0.3.0 keeps its placement until the new features are used.

use std::collections::BTreeSet;

use api::cluster::{AdminOp, Map};
use api::collection::Layout;
use api::version;
use tests::released::{self, V0_3};
use tests::replicas::compare;
use tests::workload::Workload;
use tests::{Cluster, Node, Options, binary};

use super::{PROGRESS_MAX, READY_MAX, start_with};
use crate::backup::coordination::ok;
use crate::placement::wait_until_any_zone_may_fail;

/// The most nodes that release 0.3.0 allows.
const NODES: usize = 9;
/// Ordered collections. The first one gets the checked writes.
const STORES: [&str; 4] = ["events", "jobs", "leases", "pods"];

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_from_0_3_moves_no_data_until_zones_or_new_settings_are_used() {
    let mut cluster = start_with_spares_and_uneven_stores().await;
    let before = cluster.wait_idle().await;
    let map_before = map(&cluster).await;
    assert_eq!(stores_per_group(&map_before), [4, 0]);

    cluster.kill_all();
    start_with(&mut cluster.nodes, &binary::path());
    for node in &cluster.nodes {
        node.wait_ready(READY_MAX).await;
    }
    let load = Workload::without_failures(&cluster.library(), STORES[0]);
    load.wait_acknowledged(100, PROGRESS_MAX).await;
    let after = cluster.wait_idle().await;
    assert_eq!(after.level, version::MINIMUM);
    assert_eq!(after.version, before.version + 1, "only the cluster version may change");
    assert_eq!(map(&cluster).await, map_before);

    add_zones(&cluster).await;
    assert_eq!(map(&cluster).await.shards, map_before.shards);

    cluster.shell("rdbctl cluster set auto_groups=true").ok();
    cluster.wait_idle().await;
    assert_eq!(stores_per_group(&map(&cluster).await), [2, 2]);

    let tenth = cluster.prepare_node(0);
    start_in_zone(cluster.node(tenth), "a").await;
    assert_eq!(cluster.wait_idle().await.nodes.len(), 10);
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

/// Starts a full cluster of 0.3.0 with three spare nodes, and a second group that has no store.
async fn start_with_spares_and_uneven_stores() -> Cluster {
    let release = released::binary(V0_3).await;
    let options = Options::default().nodes(NODES).replicas(3).groups(1).binary(&release);
    let cluster = Cluster::start_with(options).await;
    for store in STORES {
        ok(&cluster, "PUT", &format!("/v1/collections/{store}"), r#"{"layout": "ordered"}"#).await;
    }
    cluster.run_admin_op(AdminOp::AddGroup { replicas: None }).await;
    cluster
}

/// Restarts the nodes in three zones, with all replicas of group 1 in the same one. Asserts that
/// replicas move only when the last node has its zone.
async fn add_zones(cluster: &Cluster) {
    let before = map(cluster).await.groups;
    let zone_a = BTreeSet::from_iter(&before[0].nodes);
    let mut nodes = Vec::from_iter(cluster.running());
    nodes.sort_by_key(|node| !zone_a.contains(&node.name));
    for (zone, nodes) in ["a", "b", "c"].into_iter().zip(nodes.chunks(3)) {
        for node in nodes {
            cluster.wait_idle().await;
            assert_eq!(map(cluster).await.groups, before);
            node.terminate();
            start_in_zone(node, zone).await;
        }
    }
    wait_until_any_zone_may_fail(cluster).await;
    let after = map(cluster).await.groups;
    assert_eq!(after[0].nodes.iter().filter(|name| zone_a.contains(name)).count(), 1);
}

async fn start_in_zone(node: &Node, zone: &str) {
    node.start_through(&["env".to_owned(), format!("RDB_NODE_ZONE={zone}")]);
    node.wait_ready(READY_MAX).await;
}

async fn map(cluster: &Cluster) -> Map {
    cluster.library().map(None).await.unwrap()
}

fn stores_per_group(map: &Map) -> Vec<usize> {
    let stores = STORES.map(|store| Layout::Ordered.shards(store));
    let count = |owned| stores.iter().filter(|store| store.overlaps(owned)).count();
    map.groups.iter().map(|group| count(group.shards)).collect()
}
