//! Tests that clients are unaffected while groups are added and removed and shards move.

use std::fs;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::cluster::{Map, Moves, Plan, WarningCode};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::workload::Workload;
use tests::{Client, Cluster, Command, Effect, Node, Options, binary, replicas};

const READY_MAX: Duration = Duration::from_secs(30);
const ROWS: usize = 100;

/// Exit codes of `rdbctl`.
const NOT_FOUND: i32 = 3;
const CONFLICT: i32 = 6;

fn run(cluster: &Cluster, words: &str) -> Output {
    let bases = Vec::from_iter(cluster.running().map(|node| node.client.base())).join(",");
    let mut command = std::process::Command::new("timeout");
    command.arg("60").arg(binary::path().with_file_name("rdbctl"));
    command.args(words.split(' ')).args(["-o", "json", "-e", &bases, "--cacert"]).arg(&cluster.ca);
    command.output().unwrap()
}

/// Runs `rdbctl`, asserts that it succeeds, and parses its output.
fn ctl<T: DeserializeOwned>(cluster: &Cluster, words: &str) -> T {
    let output = run(cluster, words);
    assert!(output.status.success(), "{words}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn assert_rejected(cluster: &Cluster, words: &str, code: i32) {
    let output = run(cluster, words);
    assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
}

/// The latest map, which must have these groups and be balanced.
fn balanced(cluster: &Cluster, gids: &[u32]) -> Map {
    let map: Map = ctl(cluster, "map");
    assert_eq!(Vec::from_iter(map.groups.iter().map(|it| it.gid)), gids);
    let counts = || map.groups.iter().map(|it| (it.shards - it.pinned).len());
    assert!(counts().max().unwrap() - counts().min().unwrap() <= 1, "{:?}", map.groups);
    assert!(map.groups.iter().all(|it| (it.pinned - it.shards).is_empty()), "{:?}", map.groups);
    assert!(map.shards.iter().all(Option::is_some));
    map
}

fn key(row: usize) -> String {
    format!("k{row:03}")
}

/// Creates each row by an append with an idempotency key, or retries that. Returns the versions.
async fn append(client: &Client, id: &str, is_retry: bool) -> Vec<u64> {
    let append = async |row| {
        let response =
            client.ok(&Command::append("rows", &key(row), "x").id(format!("{id}-{row}"))).await;
        assert_eq!((response.is_replay(), &*response.triple().value), (is_retry, "x"), "row {row}");
        response.version().unwrap()
    };
    join_all((0..ROWS).map(append)).await
}

/// Asserts that paging through `range` and `find` returns each of the `rows` rows exactly once.
async fn scans_see(client: &Client, rows: usize) {
    for scan in [Command::range("rows", ""), Command::find("rows", "x")] {
        let (mut scan, mut keys) = (scan.with("limit", 30), Vec::new());
        while keys.len() <= rows {
            let page = client.ok(&scan).await.json();
            keys.extend(page["entries"].as_array().unwrap().iter().map(|row| row["key"].clone()));
            let Some(cursor) = page["cursor"].as_str() else { break };
            scan = scan.with("cursor", cursor);
        }
        assert_eq!(json!(keys), Value::from_iter((0..rows).map(key)));
    }
}

/// Retries and scans through one node after the other.
async fn keep_querying(clients: Vec<Client>, versions: Vec<u64>, stop: Arc<AtomicBool>) {
    for client in clients.iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
        assert_eq!(append(client, "first", true).await, versions);
        scans_see(client, ROWS).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// How many threads of the node are named after the group.
fn threads(node: &Node, gid: u32) -> usize {
    let all = fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap();
    let names = all.flatten().flat_map(|thread| fs::read_to_string(thread.path().join("comm")));
    names.filter(|name| name.ends_with(&format!("-{gid}\n"))).count()
}

async fn leaves_nothing(cluster: &Cluster, gid: u32) {
    for node in cluster.running() {
        until(&format!("the end of group {gid} on {}", node.name), READY_MAX, async || {
            match (node.state(gid).exists(), threads(node, gid)) {
                (false, 0) => Ok(()),
                left => Err(format!("folder and threads: {left:?}")),
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_continue_while_groups_change_and_data_survives_a_restart() {
    let mut cluster = Cluster::start().await;
    let versions = append(&cluster.node(0).client, "first", false).await;
    let (load, stop) = (Workload::without_failures(&cluster.library(), "load"), Arc::default());
    let querying =
        tokio::spawn(keep_querying(cluster.clients(), versions.clone(), Arc::clone(&stop)));
    let planned: Plan = ctl(&cluster, "group add --dry-run");
    assert_eq!(planned.transfers.iter().map(|it| it.shards.len()).sum::<usize>(), 341);
    let mut maps = vec![balanced(&cluster, &[1, 2])];
    for (words, group, gids, pinned) in [
        ("group add --replicas 3", Some(3), &[1, 2, 3][..], ""),
        ("shard move 17,40-63 --to 3", Some(3), &[1, 2, 3], "17,40-63"),
        ("shard unpin 40-63", None, &[1, 2, 3], "17"),
        ("shard move 5 --to 1", Some(1), &[1, 2, 3], "17"),
        ("group remove 1", Some(1), &[2, 3], "17"),
    ] {
        load.wait_acknowledged(10, READY_MAX).await;
        assert_eq!(ctl::<Plan>(&cluster, words).group, group);
        let map = balanced(&cluster, gids);
        assert_eq!(map.groups.last().unwrap().pinned.to_string(), pinned, "{words}");
        maps.push(map);
    }
    stop.store(true, Ordering::Relaxed);
    querying.await.unwrap();
    let write_log = load.finish().await;
    leaves_nothing(&cluster, 1).await;
    cluster.wait_idle().await;
    assert_eq!(ctl::<Moves>(&cluster, "moves").moves, []);
    assert_eq!(ctl::<Plan>(&cluster, "leaders balance").handovers, []);
    let counts = Vec::from_iter(cluster.voters(3).await.iter().map(|node| threads(node, 3)));
    assert!(matches!(counts[..], [1..=2, 1..=2, 1..=2]), "{counts:?}");

    cluster.kill_all();
    cluster.resume(&[]).await;
    for map in maps {
        assert_eq!(ctl::<Map>(&cluster, &format!("map --number {}", map.number)), map);
    }
    assert_rejected(&cluster, "group keep 1", NOT_FOUND);
    assert_eq!(append(&cluster.node(4).client, "first", true).await, versions);
    scans_see(&cluster.node(4).client, ROWS).await;
    write_log.verify(&cluster.clients()).await;
    replicas::compare(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_of_a_dead_group_reports_what_blocks_it_and_can_be_canceled() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let versions = append(&cluster.node(0).client, "first", false).await;
    ctl::<Plan>(&cluster, "group add --replicas 1");
    let only = cluster.leader(2).await;
    only.kill();
    ctl::<Plan>(&cluster, "group remove 2 --no-wait");
    until("moves that wait for group 2", READY_MAX, async || {
        let Moves { moves, .. } = ctl(&cluster, "moves");
        let is_reported =
            moves.iter().any(|it| it.transfer.obstacle.is_some() && it.transfer.from == 2);
        if is_reported { Ok(()) } else { Err(format!("{moves:?}")) }
    })
    .await;
    assert_rejected(&cluster, "shard move 1 --to 2", CONFLICT);
    assert_rejected(&cluster, "group remove 1", CONFLICT);
    ctl::<Plan>(&cluster, "group keep 2 --no-wait");
    only.start_ready(READY_MAX).await;
    cluster.wait_idle().await;
    balanced(&cluster, &[1, 2]);
    assert_eq!(append(&only.client, "first", true).await, versions);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_last_group_a_new_one_starts_empty_and_versions_go_on() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let old = append(&cluster.node(0).client, "first", false).await;
    scans_see(&cluster.node(0).client, ROWS).await;
    assert_rejected(&cluster, "group remove 1", CONFLICT);
    assert_rejected(&cluster, "group remove 1 --last --confirm another", CONFLICT);
    // This node misses the removal of the group.
    cluster.holder(&[1]).await.kill();
    ctl::<Plan>(&cluster, &format!("group remove 1 --last --confirm {}", cluster.cluster_id));
    cluster.kill_all();
    cluster.resume(&[]).await;
    leaves_nothing(&cluster, 1).await;
    cluster.wait_warning(WarningCode::NoGroups, "").await;
    let client = &cluster.node(1).client;
    let rejected = client.response_to(&Command::put_key("rows", "k", "v")).await;
    assert_eq!((rejected.header("rdb-error"), rejected.effect()), ("no_groups", Effect::None));
    assert_eq!(client.ok(&Command::get_key("rows", &key(0))).await.triple().value, "");
    scans_see(client, 0).await;

    assert_eq!(ctl::<Plan>(&cluster, "group add").group, Some(2));
    balanced(&cluster, &[2]);
    scans_see(client, 0).await;
    let new = append(client, "second", false).await;
    assert!(old.iter().zip(&new).all(|(old, new)| old < new), "{old:?}, then {new:?}");
    scans_see(client, ROWS).await;
}
