//! Tests upgrades: this build serves beside earlier releases, and opens the data they stored.
//!
//! These tests need the older binaries: `cargo xtask ci upgrade releases` runs them.

mod archived;
mod finishing;
mod from_0_3;
mod from_0_4;
mod from_0_5;
mod placement;
mod raft_with_0_4;

use std::time::Duration;

use api::cluster::{AdminOp, Setting, WarningCode};
use api::limits::KEY_BYTES_MAX_V3;
use nix::sys::signal::Signal;
use serde_json::Value;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::released::{self, V0_1, V0_2};
use tests::replicas::compare;
use tests::workload::{Size, Workload};
use tests::{Cluster, Command, NODES, Node, Options, Protocol, binary};

use crate::backup::coordination::{Written, ok};
use crate::backup::fill;
use crate::dev::{add_node, added, failed};

const READY_MAX: Duration = Duration::from_secs(30);
const PROGRESS_MAX: Duration = Duration::from_secs(30);
/// The flags with which `rdbctl` has all permissions.
const AS_OPERATOR: &str = "--cert cluster/certs/admin.crt --key cluster/certs/admin.key";
/// Light, because each upgrade waits for hundreds of requests that are sent one by one.
const SIZE: Size = Size { writers: 3, put_writers: 2, readers: 1, keys: 100 };

/// Restarts the node with this build, after the others have taken snapshots beyond its log.
async fn upgrade(cluster: &Cluster, index: usize) {
    let node = cluster.node(index);
    node.terminate();
    several_of_everything(cluster.node((index + 1) % cluster.nodes.len()), index).await;
    node.start_ready(READY_MAX).await;
}

/// Writes every kind of log entry through `node`.
async fn several_of_everything(node: &Node, turn: usize) {
    let (client, kept, gone) = (&node.client, format!("kept-{turn}"), format!("gone-{turn}"));
    for collection in [&kept, &gone] {
        client.ok(&Command::create_collection(collection)).await;
        for n in 0..20 {
            let key = format!("k{n}");
            let put = Command::put_key(collection, &key, &format!("v{}", n % 7));
            client.ok(&put.id(format!("{collection}-{key}"))).await;
            client.ok(&Command::append(collection, &key, &"+".repeat(n * n + 1))).await;
        }
        client.ok(&Command::put(collection, &"long ".repeat(20_000))).await;
        client.ok(&Command::delete_key(collection, "k3")).await;
        let response = client.ok(&Command::put_key(collection, "k4", "one")).await;
        let version = response.version().expect("a write has a version");
        client.ok(&Command::cas(collection, "k4", "two", version)).await;
        // The first search has every group make an index.
        until("a search", READY_MAX, async || {
            let found = client.response_to(&Command::find(collection, "two")).await;
            if found.status == 200 { Ok(()) } else { Err(found.text()) }
        })
        .await;
    }
    client.ok(&Command::drop_collection(&gone)).await;
}

/// Retries a write at every node with a quoted idempotency key, which releases parse differently.
async fn quoted_keys_run_once(cluster: &Cluster, key: &str, first: usize) {
    let append = Command::append("quoted", key, "x").id(format!("\"{key}\""));
    for node in cluster.nodes.iter().cycle().skip(first).take(cluster.nodes.len()) {
        assert_eq!(node.client.ok(&append).await.triple().value, "x", "at {}", node.name);
    }
}

/// A cluster of an earlier release. Each node runs this build from its next start on.
async fn upgradable(release: &'static str, nodes: usize) -> Cluster {
    let old = released::binary(release).await;
    let options = Options::default().nodes(nodes).replicas(nodes).small_snapshots().binary(&old);
    let mut cluster = Cluster::start_with(options).await;
    for node in &mut cluster.nodes {
        node.command[0] = binary::path().display().to_string();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_0_1_and_of_this_build_serve_as_one_cluster() {
    rolling_upgrade(V0_1, async |cluster| changes_wait_for(cluster, 4).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_0_2_and_of_this_build_serve_as_one_cluster() {
    let while_mixed = async |cluster: &mut Cluster| {
        changes_and_backups_work_beside(cluster, 4).await;
        coordination_waits_for(cluster, 4).await;
        crate::reports::work_beside(cluster, 4).await;
    };
    let cluster = rolling_upgrade(V0_2, while_mixed).await;
    assert_eq!(cluster.overview().await.level, api::version::LATEST);
    for (method, path, body) in coordination_requests() {
        ok(&cluster, method, &path, body).await;
    }
    compare(&cluster).await;
}

/// One request for each feature of cluster version 4.
fn coordination_requests() -> [(&'static str, String, &'static str); 7] {
    [
        ("PUT", "/v1/kv/kept-90/ttl?ttl_ms=3600000".to_owned(), "v"),
        ("PUT", format!("/v1/kv/kept-90/{}", "k".repeat(KEY_BYTES_MAX_V3 + 1)), "v"),
        ("PATCH", "/v1/collections/kept-90".to_owned(), r#"{"history": {}}"#),
        ("PUT", "/v1/collections/jobs".to_owned(), r#"{"layout": "ordered"}"#),
        ("POST", "/v1/txn/jobs".to_owned(), r#"{"then": [{"put": {"key": "k", "value": "v"}}]}"#),
        ("POST", "/v1/leases/jobs?ttl_ms=3600000".to_owned(), ""),
        ("POST", "/v1/locks/jobs/lock?ttl_ms=3600000".to_owned(), ""),
    ]
}

/// Asserts that the features of cluster version 4 fail while `old` runs the release.
async fn coordination_waits_for(cluster: &Cluster, old: usize) {
    for (method, path, body) in coordination_requests() {
        let response = cluster.node(0).client.request(method, &path, body).await.unwrap();
        assert_eq!(response.header("rdb-error"), "upgrade_pending", "{path}: {response:?}");
        assert!(response.text().contains(&cluster.node(old).name), "{path}: {response:?}");
    }
    assert_eq!(cluster.overview().await.level, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_0_2_restores_and_0_2_rejects_one_of_format_2() {
    let release = released::binary(V0_2).await;
    let old = Cluster::start_with(Options::default().nodes(1).binary(&release)).await;
    fill(&old, 100);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let saved: Value = old.shell(&format!("rdbctl backup {} -o json", file.display())).json();
    assert_eq!(saved["backup"]["format"], 1);
    let rows = old.shell("rdbctl export").ok();
    drop(old);
    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    assert_eq!(new.shell("rdbctl export").ok(), rows);
    Written::to(&new).await;
    new.shell("rdbctl backup newer").ok();
    let restore = format!("{} dev --data-dir older --restore newer", release.display());
    new.shell(&restore).fails(22, "format 2");
}

/// Upgrades five nodes under load, one by one. `while_mixed` runs before the last one.
async fn rolling_upgrade(
    release: &'static str,
    while_mixed: impl AsyncFn(&mut Cluster),
) -> Cluster {
    let mut cluster = upgradable(release, NODES).await;
    several_of_everything(cluster.node(0), 90).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    // Compared while one node still runs the release, and when all run this build.
    for (part, upgraded) in [("most", 0..4), ("all", 4..5)] {
        let load = Workload::start(cluster.clients(), part, SIZE);
        let clients = [Protocol::Http1, Protocol::Http2].map(|protocol| proxy.client(protocol));
        let size = Size { writers: 1, readers: 1, ..SIZE };
        let proxied = Workload::start(clients.into(), &format!("proxied-{part}"), size);
        for index in upgraded {
            load.wait_acknowledged(100, PROGRESS_MAX).await;
            upgrade(&cluster, index).await;
            // Whichever build leads, the other follows.
            tokio::join!(
                several_of_everything(cluster.node(index), 10 + index),
                several_of_everything(cluster.node(4), 20 + index),
            );
        }
        match part {
            "most" => while_mixed(&mut cluster).await,
            _ => has_voters(&cluster, NODES).await,
        }
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        let (write_log, proxied) = (load.finish().await, proxied.finish().await);
        assert!(
            proxied.single_puts().1.is_empty(),
            "through the proxy: {}",
            proxied.last_failure()
        );
        proxied.verify(&cluster.clients()).await;
        write_log.verify(&cluster.clients()).await;
        quoted_keys_run_once(&cluster, "new-first", 0).await;
        quoted_keys_run_once(&cluster, "old-first", 4).await;
        compare(&cluster).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_1_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_from_0_2_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_2).await;
}

async fn upgrade_all_at_once(release: &'static str) {
    let old = released::binary(release).await;
    let options = Options::default().replicas(NODES).small_snapshots().binary(&old);
    let mut cluster = Cluster::start_with(options).await;
    several_of_everything(cluster.node(2), 1).await;
    let once = Command::append("kept-1", "once", "x").id("the-only-time");
    cluster.node(1).client.ok(&once).await;
    quoted_keys_run_once(&cluster, "before", 0).await;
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
    quoted_keys_run_once(&cluster, "before", 0).await;
    quoted_keys_run_once(&cluster, "after", 0).await;
    let bare = Command::append("quoted", "after", "x").id("after");
    assert!(cluster.node(0).client.ok(&bare).await.is_replay());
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
    quoted_keys_run_once(&cluster, "before", 0).await;
    assert_eq!(client.ok(&Command::find("kept-1", "two")).await.json()["entries"][0]["key"], "k4");
    assert_eq!(library.map(Some(1)).await.unwrap(), first);
    cluster.wait_idle().await;
    compare(&cluster).await;
}

/// Shards move, and both builds take increments and backups, while `old` runs the release.
async fn changes_and_backups_work_beside(cluster: &Cluster, old: usize) {
    cluster.run_admin_op(AdminOp::Pin { shards: "0-99".parse().unwrap(), to: 2 }).await;
    for (node, sum) in [(cluster.node(old), "1"), (cluster.node(0), "2")] {
        let rdbctl = format!("rdbctl --endpoints {}", node.client.base());
        let incremented = cluster.shell_beside(&format!("{rdbctl} increment n n")).await;
        assert_eq!(incremented.ok().trim(), sum);
        cluster.shell_beside(&format!("{rdbctl} backup {sum}.backup")).await.ok();
        let verify = format!("rdbctl backup verify {sum}.backup -o json");
        assert_eq!(cluster.shell_beside(&verify).await.json::<Value>()["backup"]["format"], 1);
    }
}

/// Asserts that admin operations, auth changes and increments fail while `old` runs the release.
async fn changes_wait_for(cluster: &mut Cluster, old: usize) {
    let name = cluster.node(old).name.clone();
    for op in [
        AdminOp::Drain(cluster.node(1).name.clone()),
        AdminOp::AddGroup { replicas: None },
        AdminOp::RemoveGroup { gid: 1, last: None },
        AdminOp::Pin { shards: api::ShardSet::ALL, to: 2 },
    ] {
        waits_for(cluster, op, &name).await;
    }
    let increment = cluster.node(0).client.request("POST", "/v1/kv/n/n?op=increment", "").await;
    let enable = cluster.operator().enable_auth(false, None).await.unwrap_err();
    for text in [increment.unwrap().text(), format!("{enable:?}")] {
        assert!(text.contains("upgrade_pending") && text.contains(&name), "{text}");
    }
    cluster.add_node(0);
    let joiner = cluster.nodes.pop().unwrap();
    joiner.wait_reason(&[&name], READY_MAX).await;
    joiner.kill();
    let overview = cluster.overview().await;
    assert_eq!((overview.level, overview.nodes.len()), (0, NODES));
}

/// Waits until the operation is rejected with the name of a node that runs the old release.
async fn waits_for(cluster: &Cluster, op: AdminOp, name: &str) {
    until(&format!("a rejection of {op:?} that names {name}"), READY_MAX, async || {
        let response = cluster.node(0).client.submit(&op).await.map_err(|none| none.why)?;
        assert!(response.status >= 400, "{op:?} was accepted: {}", response.text());
        let pending = (response.status, response.header("rdb-error")) == (409, "upgrade_pending");
        if pending && response.text().contains(name) { Ok(()) } else { Err(response.text()) }
    })
    .await;
}

async fn restart(nodes: &[Node]) {
    for node in nodes {
        node.terminate();
        node.start_ready(READY_MAX).await;
    }
}

async fn has_voters(cluster: &Cluster, voters: usize) {
    cluster.wait_overview("the latest version", |it| it.level == api::version::LATEST).await;
    let overview = cluster.wait_idle().await;
    for gid in cluster.groups() {
        assert_eq!(cluster.voters(gid).await.len(), voters, "group {gid}: {overview:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_old_node_can_be_removed_once_all_others_are_upgraded() {
    let cluster = upgradable(V0_1, NODES).await;
    let load = Workload::without_failures(&cluster.library(), "dead");
    restart(&cluster.nodes[..3]).await;
    let dead = cluster.node(4);
    dead.kill();
    let remove = AdminOp::Remove(dead.name.clone());
    waits_for(&cluster, remove.clone(), &cluster.node(3).name).await;
    restart(&cluster.nodes[3..4]).await;
    cluster.wait_warning(WarningCode::UpgradePending, &dead.name).await;
    assert_eq!(cluster.overview().await.level, 0);
    cluster.run_admin_op(remove).await;
    has_voters(&cluster, 3).await;
    let ended = dead.run_to_end(&[], READY_MAX).await;
    assert_eq!(ended.code, Some(23), "upgraded too late: {}", ended.output);
    load.finish().await.verify(&cluster.clients_but(dead.index)).await;
    compare(&cluster).await;
}

/// The node's previous incarnation never reports that it was upgraded.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_old_node_heals_when_it_comes_back_wiped_and_upgraded() {
    let cluster = upgradable(V0_1, 3).await;
    let load = Workload::without_failures(&cluster.library(), "wiped");
    restart(&cluster.nodes[..2]).await;
    let wiped = cluster.node(2);
    wiped.kill();
    wiped.wipe();
    wiped.start();
    assert_eq!(wiped.wait_id(READY_MAX).await, 4);
    has_voters(&cluster, 3).await;
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_keeps_four_voters_until_its_replicas_are_set() {
    let mut cluster = upgradable(V0_1, 4).await;
    restart(&cluster.nodes).await;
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
async fn a_folder_of_the_first_release_grows_once_dev_and_its_nodes_are_upgraded() {
    let old = released::binary(V0_1).await;
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1).binary(&old)).await;
    failed(add_node(&cluster, &[]), 5, "`rdb dev` is version 0.1.0");
    cluster.end_dev(Signal::SIGTERM);
    cluster.use_binary(&binary::path());
    // The old node must also start on a file that this build writes.
    std::fs::remove_file(cluster.directory().join("node-0.toml")).unwrap();
    cluster.resume(&["--program", old.to_str().unwrap()]).await;
    failed(add_node(&cluster, &[]), 5, "upgrade rdb_replica_0");
    cluster.end_dev(Signal::SIGTERM);
    cluster.resume(&[]).await;
    assert_eq!(added(add_node(&cluster, &[]))["node_id"], 2);
}
