//! Tests clusters that span zones, and clusters of more than nine nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use api::ShardSet;
use api::cluster::{AdminOp, Setting};
use futures::{StreamExt, stream};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::replicas::compare;
use tests::workload::Workload;
use tests::{Cluster, Command, Node, Options};

use crate::dev::{add_node, added};

const WAIT_MAX: Duration = Duration::from_secs(90);
const ZONES: [&str; 3] = ["a", "b", "c"];

async fn start_in_zones(options: Options) -> Cluster {
    let cluster = Cluster::start_with(options.zones(&ZONES.join(","))).await;
    wait_until_any_zone_may_fail(&cluster).await;
    cluster
}

fn nodes_in<'a>(cluster: &'a Cluster, zone: &str) -> impl Iterator<Item = &'a Node> {
    cluster.nodes.iter().filter(move |node| ZONES[node.index % ZONES.len()] == zone)
}

fn of_each_zone(health: &Value, field: &str) -> Value {
    health["zones"].as_array().into_iter().flatten().map(|zone| zone[field].clone()).collect()
}

/// Waits until `/v1/health` has these values in a field of its zones.
async fn wait_for_zones(cluster: &Cluster, field: &str, expected: Value) {
    until(&format!("zones with {field} {expected}"), WAIT_MAX, async || {
        let response = cluster.running().next().unwrap().client.page("/v1/health").await;
        let health = response.map_err(|error| error.why)?.json();
        if of_each_zone(&health, field) == expected { Ok(()) } else { Err(health.to_string()) }
    })
    .await;
}

/// Waits until the cluster has three zones, survives the loss of each, and moves nothing.
pub(crate) async fn wait_until_any_zone_may_fail(cluster: &Cluster) {
    wait_for_zones(cluster, "survives_loss", json!([true, true, true])).await;
    cluster.wait_idle().await;
}

async fn write_to_every_shard(cluster: &Cluster) {
    let mut keys = BTreeMap::new();
    let mut candidates = (0_u32..).map(|number| number.to_string());
    while keys.len() < ShardSet::ALL.len() {
        let key = candidates.next().unwrap();
        keys.insert(api::shard::for_key("shards", key.as_bytes()), key);
    }
    let client = &cluster.library();
    let put = |key: String| async move {
        client.kv("shards").put(&key, "value").await.unwrap();
    };
    stream::iter(keys.into_values()).for_each_concurrent(32, put).await;
}

/// Asserts that the status names the nodes of the lost zone, and that no other zone may fail now.
async fn status_reports_the_loss(cluster: &Cluster, lost: &str) {
    let survives = json!(ZONES.map(|zone| zone == lost));
    wait_for_zones(cluster, "survives_loss", survives.clone()).await;
    until("the loss in `rdbctl status`", WAIT_MAX, async || {
        let output = cluster.shell("rdbctl status -o json").out;
        let status: Value = serde_json::from_str(&output).map_err(|error| error.to_string())?;
        let problems = status["problems"].to_string();
        let is_reported = of_each_zone(&status, "survives_loss") == survives
            && nodes_in(cluster, lost).all(|node| problems.contains(&node.name));
        if is_reported { Ok(()) } else { Err(output) }
    })
    .await;
}

/// Changes a setting, creates a collection, forms a group and moves a shard to it.
async fn run_admin_operations(cluster: &Cluster, round: u64) {
    let replace_after = Setting::ReplaceAfterMs(Some(3_600_000 + round));
    cluster.run_admin_op(AdminOp::Set(vec![replace_after])).await;
    let store = format!("store-{round}");
    cluster.shell(&format!("rdbctl collections create {store} --ordered")).ok();
    cluster.shell(&format!("rdbctl put {store} key value && rdbctl group add --for {store}")).ok();
    assert_eq!(cluster.shell(&format!("rdbctl get {store} key")).ok().trim(), "value");
}

#[tokio::test(flavor = "multi_thread")]
async fn six_nodes_keep_serving_while_each_zone_is_killed_in_turn() {
    let cluster = start_in_zones(Options::default().nodes(6).replicas(3)).await;
    let load = Workload::without_failures(&cluster.library(), "zones");
    for (round, zone) in (0..).zip(ZONES) {
        load.wait_acknowledged(20, WAIT_MAX).await;
        nodes_in(&cluster, zone).for_each(Node::kill);
        write_to_every_shard(&cluster).await;
        status_reports_the_loss(&cluster, zone).await;
        run_admin_operations(&cluster, round).await;
        load.wait_acknowledged(20, WAIT_MAX).await;
        nodes_in(&cluster, zone).for_each(Node::start);
        wait_until_any_zone_may_fail(&cluster).await;
    }
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

async fn wait_for_leaders_in(cluster: &Cluster, zone: &str) {
    let is_in_zone = |name: &String| nodes_in(cluster, zone).any(|node| node.name == *name);
    until(&format!("all leaders in zone {zone}"), WAIT_MAX, async || {
        let groups = cluster.overview().await.groups;
        let have_moved = groups.iter().all(|group| group.leader.as_ref().is_some_and(is_in_zone));
        if have_moved { Ok(()) } else { Err(format!("{groups:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_move_to_the_preferred_zone_and_survive_its_loss() {
    let cluster = start_in_zones(Options::default().nodes(6).replicas(5)).await;
    let load = Workload::without_failures(&cluster.library(), "leaders");
    cluster.shell("rdbctl cluster set leader_zone=nowhere").fails(6, "nowhere");
    for zone in ["b", "c"] {
        cluster.shell(&format!("rdbctl cluster set leader_zone={zone}")).ok();
        wait_for_leaders_in(&cluster, zone).await;
    }

    nodes_in(&cluster, "c").for_each(Node::kill);
    write_to_every_shard(&cluster).await;
    nodes_in(&cluster, "c").for_each(Node::start);
    wait_until_any_zone_may_fail(&cluster).await;
    // The leaders would also return by themselves, but only after a delay.
    cluster.shell("rdbctl leaders balance").ok();
    wait_for_leaders_in(&cluster, "c").await;
    load.finish().await.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn twelve_nodes_form_a_cluster_that_grows_and_restarts_in_its_zones() {
    let mut cluster = start_in_zones(Options::default().nodes(12).groups(4).replicas(3)).await;
    wait_for_zones(&cluster, "nodes", json!([4, 4, 4])).await;
    let overview = cluster.wait_idle().await;
    // Each node has the meta group and one data group.
    assert!(overview.nodes.iter().all(|node| node.replicas.len() == 2), "{overview:?}");
    write_to_every_shard(&cluster).await;
    for node in &cluster.nodes {
        node.client.ok(&Command::append("rows", "visits", "x")).await;
    }

    assert_eq!(added(add_node(&cluster, &["--zone", "c"]))["zone"], "c");
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
    // A changed option makes `rdb dev` write the configuration files again.
    cluster.resume(&["--set", "log.level=info"]).await;
    wait_for_zones(&cluster, "nodes", json!([4, 4, 5])).await;
    let config = std::fs::read_to_string(cluster.directory().join("node-12.toml")).unwrap();
    assert!(config.contains(r#"zone = "c""#), "{config}");
    for node in &cluster.nodes {
        let row = node.client.ok(&Command::get_key("rows", "visits")).await.triple();
        assert_eq!(row.value, "x".repeat(12), "at {}", node.name);
    }
}
