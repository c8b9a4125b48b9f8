//! Tests that the cluster keeps serving while nodes join, fail, drain and are removed.

use std::fs;
use std::time::Duration;

use api::cluster::{AdminOp, NodeState, Overview, Replica, Role, Setting};
use nix::sys::signal::Signal;
use tests::deadline::until;
use tests::node::copy_directory;
use tests::workload::Workload;
use tests::{Cluster, Command, Node, Options, dialect, process, replicas};

const READY_MAX: Duration = Duration::from_secs(30);
/// The exit code of a node that was removed.
const REMOVED: Option<i32> = Some(23);

fn state(overview: &Overview, node: &Node) -> NodeState {
    overview.node(&node.name).unwrap().state
}

/// Returns the groups whose state is on the node's disk.
fn stored(node: &Node) -> Vec<u32> {
    (0..=2).filter(|&gid| node.state(gid).join("data.mdb").exists()).collect()
}

async fn deletes_its_rows(node: &Node) {
    until(&format!("{} deleting its replicas", node.name), READY_MAX, async || {
        if stored(node) == [0] { Ok(()) } else { Err(format!("{:?}", stored(node))) }
    })
    .await;
}

async fn assert_rejected(through: &Node, op: AdminOp) {
    let response = through.client.submit(&op).await.unwrap();
    assert_eq!(response.status, 409, "{op:?}: {}", response.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_and_deletes_its_lost_replicas_when_it_returns() {
    let mut cluster = Cluster::start_with(Options::default().replicas(3)).await;
    let load = Workload::without_failures(&cluster.library(), "replaced");
    // Six replicas: one for the sixth node, and none for the seventh.
    for expected in [NodeState::Active, NodeState::Spare] {
        let added = cluster.add_node(3);
        cluster.node(added).wait_ready(READY_MAX).await;
        assert_eq!(state(&cluster.wait_idle().await, cluster.node(added)), expected);
    }
    cluster.run_admin_op(AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(5000))])).await;
    load.wait_acknowledged(50, READY_MAX).await;

    let (dead, first_voters) = (cluster.leader(1).await, cluster.voters(1).await);
    dead.kill();
    let replaced = |overview: &Overview| {
        let living = [0, 1, 2].map(|gid| {
            let others = overview.nodes.iter().filter(|node| node.name != dead.name);
            others.filter(|it| it.replicas.contains(&Replica { gid, role: Role::Voter })).count()
        });
        assert!(living.iter().all(|&voters| voters >= 2), "{overview:?}");
        living == [3; 3] && state(overview, dead) == NodeState::Dead
    };
    cluster.wait_overview("three living voters in every group", replaced).await;
    cluster.wait_idle().await;

    // The group's first voters have no majority left, so the new one must count.
    cluster.run_admin_op(AdminOp::Set(vec![Setting::ReplaceAfterMs(None)])).await;
    let second = first_voters.iter().find(|node| node.is_running()).unwrap();
    second.kill();
    load.wait_acknowledged(100, READY_MAX).await;
    second.start_ready(READY_MAX).await;

    assert!(stored(dead).contains(&1));
    dead.start_ready(READY_MAX).await;
    assert_eq!(dead.wait_id(READY_MAX).await, dead.node_id);
    deletes_its_rows(dead).await;
    cluster.wait_overview("a spare", |overview| state(overview, dead) == NodeState::Spare).await;
    assert_eq!(cluster.wait_idle().await.removed, []);
    load.finish().await.verify(&cluster.clients()).await;
    replicas::compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_ends_deletes_nothing_and_does_not_come_back_from_a_copy() {
    let cluster = Cluster::start().await;
    let load = Workload::without_failures(&cluster.library(), "removed");
    load.wait_acknowledged(50, READY_MAX).await;
    let node = cluster.holder(&[1, 2]).await;
    let copy = cluster.root().join("copy");
    // Started by the test, so that its exit code can be seen.
    node.terminate();
    node.start_ready(READY_MAX).await;
    // A copy of the current incarnation is not rejected as an old copy.
    node.take_image(&copy);
    cluster.wait_settled().await;
    assert_rejected(node, AdminOp::Remove(node.name.clone())).await;

    cluster.run_admin_op(AdminOp::Drain(node.name.clone())).await;
    deletes_its_rows(node).await;
    node.client.ok(&Command::put("rows", "through a drained node")).await;
    cluster.run_admin_op(AdminOp::Remove(node.name.clone())).await;
    let ended = until("its end", READY_MAX, async || node.ended().ok_or("it runs".into())).await;
    assert_eq!(ended.code(), REMOVED, "{}", node.log());
    stays_removed(node, &[0]).await;
    node.wipe();
    copy_directory(&copy, &node.data).unwrap();
    stays_removed(node, &[0, 1, 2]).await;
    cluster.wait_idle().await;

    let dead = cluster.leader(1).await;
    dead.kill();
    let held = stored(dead);
    cluster.run_admin_op(AdminOp::Remove(dead.name.clone())).await;
    stays_removed(dead, &held).await;
    let overview = cluster.wait_idle().await;
    assert_eq!((overview.nodes.len(), overview.removed.len()), (3, 2), "{overview:?}");
    let left: Vec<_> = cluster.running().collect();
    assert_rejected(left[0], AdminOp::Drain(left[1].name.clone())).await;
    load.wait_acknowledged(50, READY_MAX).await;
    let write_log = load.finish().await;

    for node in &left {
        let pid = node.pid().unwrap();
        process::signal(pid, Signal::SIGINT);
        let ended = async || if process::is_running(pid) { Err("it runs".into()) } else { Ok(()) };
        until("its end", READY_MAX, ended).await;
        assert_eq!(stored(node), [0, 1, 2]);
    }
    left.iter().for_each(|node| node.start());
    write_log.verify(&left.iter().map(|node| node.client.clone()).collect::<Vec<_>>()).await;
}

/// Starts a removed node, and asserts that it reports its removal, exits, and keeps these groups.
async fn stays_removed(node: &Node, held: &[u32]) {
    let ended = node.run_to_end(&[], READY_MAX).await;
    assert_eq!(ended.code, REMOVED, "{}", ended.output);
    assert!(ended.output.contains("removed"), "{}", ended.output);
    assert_eq!(stored(node), held);
    assert!(node.replication().join("data.mdb").exists() && node.data.join("identity").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_replicas_serves_every_action() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let spare = cluster.add_node(0);
    let spare = cluster.node(spare);
    spare.wait_ready(READY_MAX).await;
    cluster.run_admin_op(AdminOp::Drain(spare.name.clone())).await;
    cluster.wait_idle().await;
    deletes_its_rows(spare).await;
    let (client, other) = (&spare.client, &cluster.node(0).client);
    for (client, other, name) in [(client, other, "asked"), (other, client, "other")] {
        dialect::sets_of_values(client, other, name).await;
        dialect::catalogue(client, other, name).await;
        dialect::ranges(client, name).await;
        let name = format!("{name}-keys");
        dialect::rows_by_key(client, other, &name).await;
        dialect::conditions(client, other, &name).await;
        dialect::searches(client, other, &name).await;
    }
    // These values are too long for a cursor, so the next page has to look the row up.
    let value = |key: &str| format!("{}{key}", "x".repeat(5000));
    let append = |key: &str| Command::append("long", key, &value(key)).id(key);
    let keys: Vec<_> = (10..30).map(|number| format!("k{number}")).collect();
    for key in &keys {
        assert!(!client.ok(&append(key)).await.is_replay());
        assert!(other.ok(&append(key)).await.is_replay());
    }
    cluster.wait_caught_up(READY_MAX).await;
    cluster.leader(1).await.kill();
    for key in &keys {
        for get in [Command::get_key("long", key).stale(), Command::get_key("long", key)] {
            assert_eq!(client.ok(&get).await.triple().value, value(key));
        }
        assert!(client.ok(&append(key)).await.is_replay());
    }
    let mut range = Command::range("long", "x").with("limit", 3);
    for expected in keys.chunks(3) {
        let page = client.ok(&range).await.json();
        let found = page["entries"].as_array().unwrap().iter().map(|row| &row["key"]);
        assert_eq!(found.collect::<Vec<_>>(), expected.iter().collect::<Vec<_>>());
        assert_eq!(page["cursor"].is_string(), expected.len() == 3);
        range = range.with("cursor", page["cursor"].clone());
    }
    client.ok(&Command::drop_collection("long")).await;
    assert_eq!(client.ok(&Command::get_key("long", &keys[0])).await.triple().value, "");
    assert_eq!(stored(spare), [0]);
}

/// The node's only seed is drained, so it cannot provide a snapshot of a data group.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joined_rebuilds_a_state_and_gives_its_replicas_back() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let load = Workload::without_failures(&cluster.library(), "joined");
    let seed = cluster.leader(1).await.index;
    let joined = cluster.add_node(seed);
    let (seed, joined) = (cluster.node(seed), cluster.node(joined));
    joined.wait_ready(READY_MAX).await;
    cluster.run_admin_op(AdminOp::Drain(seed.name.clone())).await;
    assert_eq!(state(&cluster.wait_idle().await, joined), NodeState::Active);

    joined.kill();
    for gid in [0, 1] {
        fs::write(joined.state(gid).join("marker"), "").unwrap();
        let rebuilt = joined.rebuild_state(gid);
        assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    }
    joined.start_ready(READY_MAX).await;
    load.wait_acknowledged(50, READY_MAX).await;
    let write_log = load.finish().await;
    replicas::compare(&cluster).await;

    cluster.run_admin_op(AdminOp::Undrain(seed.name.clone())).await;
    cluster.run_admin_op(AdminOp::Drain(joined.name.clone())).await;
    assert_eq!(state(&cluster.wait_idle().await, seed), NodeState::Active);
    write_log.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_drains_first_and_removes_only_stopped_nodes() {
    let cluster = Cluster::start_with(Options::default().nodes(5).groups(1)).await;
    let scale =
        |args: &str| cluster.shell(&format!("rdbctl node scale {args} --prefix rdb_replica_"));
    cluster.shell("rdbctl put users alice 1").ok();
    scale("prepare --from 5 --to 1").fails(2, "cannot shrink below 3");
    scale("prepare --from 5 --to 3 --check-restart").ok();
    assert_eq!(state(&cluster.overview().await, cluster.node(3)), NodeState::Drained);
    scale("finish --to 3 --for 1s").fails(8, "is still running");

    cluster.node(4).kill();
    let stopped = format!("-e {} --timeout 1s", cluster.node(4).client.base());
    scale(&format!("prepare --from 5 --to 5 {stopped}")).ok();
    scale(&format!("prepare --to 5 {stopped}")).ok();
    scale(&format!("prepare --from 5 --to 3 {stopped}")).fails(4, "--endpoints");

    for _ in 0..2 {
        scale("finish --to 4").ok();
    }
    let overview = cluster.wait_idle().await;
    assert_eq!(overview.nodes.len(), 4);
    assert_eq!(state(&overview, cluster.node(3)), NodeState::Active);
    assert_eq!(cluster.shell("rdbctl get users alice").ok().trim(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_warns_of_a_lost_zone_and_stops_no_second_node() {
    let options = Options::default().nodes(5).groups(1).zones("a,a,b,b,c");
    let cluster = Cluster::start_with(options).await;
    let prepare = "rdbctl node scale prepare --prefix rdb_replica_ --to 3 --check-restart";
    cluster.shell("rdbctl wait --zones 3").ok();

    let drained = cluster.shell(&format!("{prepare} --from 5 2>&1")).ok();
    assert!(drained.contains("warning: no node stays in zone c"), "{drained}");
    cluster.shell("rdbctl wait --nodes 3 --zones 3 --for 5s").fails(5, "2 of 3 zones");

    cluster.node(0).kill();
    until("a rejection", Duration::from_secs(60), async || {
        let checked = cluster.shell(&format!("{prepare} --from 3 --for 3s"));
        let is_refused = checked.code == Some(5) && checked.err.contains("rdb_replica_0 is not");
        is_refused.then_some(()).ok_or_else(|| format!("{checked:?}"))
    })
    .await;
}
