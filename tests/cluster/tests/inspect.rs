//! Tests that `rdb inspect` shows the content of a data directory and detects damage.

mod sidecar;

use std::fs;
use std::path::Path;
use std::process::{Command as Process, Output};
use std::time::Duration;

use api::limits::KEY_BYTES_MAX;
use serde_json::Value;
use tests::binary::{inspect, inspect_json};
use tests::bulk::Bulk;
use tests::damage::{flip, group_of, positions};
use tests::deadline::until_blocking;
use tests::{Cluster, Command, Node, Options};

use crate::backup::coordination::{Written, ok};

const READY_MAX: Duration = Duration::from_secs(60);
const BULK: Bulk = Bulk { rows: 2500, value_bytes: 400, writers: 32 };
const STORAGE_FAULT: Option<i32> = Some(20);

fn text(output: &Output) -> String {
    let bytes = [&*output.stdout, &*output.stderr].concat();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn shown(directory: &Path, args: &[&str]) -> String {
    let output = inspect(directory, args);
    assert!(output.status.success(), "{args:?}: {}", text(&output));
    text(&output)
}

fn json(directory: &Path, what: &str) -> Value {
    inspect_json(directory, what).unwrap()
}

fn every_view(node: &Node, cluster: &Cluster) {
    assert!(shown(&node.data, &[]).contains(&cluster.cluster_id));
    for what in ["summary", "log", "votes", "state", "snapshots", "verify"] {
        assert!(!shown(&node.data, &[what]).is_empty(), "{what}");
        let json = json(&node.data, what);
        assert!(!json.is_null(), "{what}: {json}");
    }
    let log = shown(&node.data, &["log", "--group", "1"]);
    assert!(log.lines().count() > 5, "{log}");

    // A running node may build and delete snapshots meanwhile.
    let (files, snapshots) = until_blocking("unchanged snapshots", READY_MAX, || {
        let files = node.snapshots(1);
        let listed = json(&node.data, "snapshots").to_string();
        if node.snapshots(1) == files { Ok((files, listed)) } else { Err(listed) }
    });
    for path in files {
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(snapshots.contains(name), "{name} in {snapshots}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_and_a_stopped_node_show_log_votes_state_and_snapshots() {
    let cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    BULK.load(&cluster.clients()).await;
    let node = cluster.holder(&[1, 2]).await;
    tests::deadline::until("a snapshot", READY_MAX, async || {
        if node.snapshots(1).is_empty() { Err("none yet".to_owned()) } else { Ok(()) }
    })
    .await;
    every_view(node, &cluster);
    node.client.ok(&Command::put("rows", "after the look")).await;
    node.kill();
    every_view(node, &cluster);
    debian_tools_read(node);
    node.start_ready(READY_MAX).await;
    node.terminate();
    every_view(node, &cluster);
    debian_tools_read(node);
    node.start_ready(READY_MAX).await;
    cluster.wait_caught_up(READY_MAX).await;

    let none = inspect(cluster.root(), &[]);
    assert!(!none.status.success(), "{}", text(&none));
    let none = inspect(Path::new("/nowhere/at/all"), &["verify"]);
    assert!(!none.status.success(), "{}", text(&none));
}

#[tokio::test(flavor = "multi_thread")]
async fn system_rows_and_the_longest_keys_are_shown_verified_and_read_by_debian_tools() {
    const KEYS: usize = 40;
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    Written::to(&cluster).await;
    // So few of these keys fit on a page that they also reach the branch pages.
    for n in 0..KEYS {
        let path = format!("/v1/kv/jobs/{n:k>KEY_BYTES_MAX$}");
        // Only the delete has an undo row.
        for (method, body) in [("PUT", "v"), ("DELETE", ""), ("PUT", "v")] {
            ok(&cluster, method, &path, body).await;
        }
    }
    let node = cluster.node(0);
    node.terminate();
    shown(&node.data, &["verify"]);
    let state = json(&node.data, "state");
    let column = |table: &str, name: &str| {
        Vec::from_iter(state[table].as_array().unwrap().iter().map(|row| row[name].clone()))
    };
    assert_eq!(column("collections", "layout"), ["hashed", "ordered"]);
    assert_eq!(column("collections", "history"), ["7000000 bytes or 900000 ms", "unset"]);
    for kind in ["metadata", "change", "undo", "expiry", "lease", "binding"] {
        assert!(column("system rows", "kind").contains(&kind.into()), "{kind}: {state}");
    }
    // `Written` adds six rows, of which two may have expired.
    let rows: u64 = column("state", "rows").iter().filter_map(Value::as_u64).sum();
    assert!((4..=6).contains(&(rows - KEYS as u64)), "{state}");
    let log = ["0", "1", "2"].map(|gid| shown(&node.data, &["log", "--group", gid])).concat();
    for words in ["create ordered collection", "grant lease", "TTL 3600000 ms", "start history"] {
        assert!(log.contains(words), "{words}: {log}");
    }

    // A dump has each key on a line of its own, in hex. Only an undo key has a length byte after
    // every eight bytes of the user key.
    let dumps = debian_tools_read(node);
    let undo = ("6b".repeat(8) + "08").repeat(KEY_BYTES_MAX / 8 - 1);
    assert_eq!(dumps.lines().filter(|line| line.contains(&undo)).count(), KEYS);
}

/// Runs Debian's lmdb-utils, which `cargo xtask setup` installs, and returns all their output.
fn debian_tools_read(node: &Node) -> String {
    let mut all = String::new();
    for environment in [node.replication(), node.state(0), node.state(1), node.state(2)] {
        for tool in [["mdb_stat", "-a"], ["mdb_dump", "-a"]] {
            let output = Process::new(tool[0]).arg(tool[1]).arg(&environment).output();
            let output = output
                .unwrap_or_else(|error| panic!("{}: {error}; run `cargo xtask setup`", tool[0]));
            assert!(
                output.status.success(),
                "{tool:?} {}: {}",
                environment.display(),
                text(&output)
            );
            let lines = text(&output).lines().count();
            assert!(lines > 10, "{tool:?} {}: {}", environment.display(), text(&output));
            all += &text(&output);
        }
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn one_flipped_bit_in_log_state_or_snapshot_is_found() {
    let cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    BULK.load(&cluster.clients()).await;
    let marker = "a value that is easily found in a file ".repeat(4);
    cluster.node(0).client.ok(&Command::put_key("rows", "marked", &marker)).await;
    cluster.wait_caught_up(READY_MAX).await;
    let node = cluster.holder(&[1, 2]).await;
    tests::deadline::until("a snapshot", READY_MAX, async || {
        if node.snapshots(1).is_empty() { Err("none yet".to_owned()) } else { Ok(()) }
    })
    .await;
    node.terminate();
    shown(&node.data, &["verify"]);
    let state = node.state(group_of(node, &marker)).join("data.mdb");
    found_when_flipped(node, &state, &positions(&state, &marker));
    let log = node.replication().join("data.mdb");
    let entry = positions(&log, &marker);
    assert!(!entry.is_empty(), "the log lacks the entry");
    found_when_flipped(node, &log, &entry);
    let snapshot = node.snapshots(1).pop().unwrap();
    let middle = fs::metadata(&snapshot).unwrap().len() / 2;
    found_when_flipped(node, &snapshot, &[middle]);
    shown(&node.data, &["verify"]);
    node.start_ready(READY_MAX).await;
}

/// Flips a bit, expects that verifying finds it, and flips it back.
fn found_when_flipped(node: &Node, path: &Path, at: &[u64]) {
    at.iter().for_each(|&at| flip(path, at));
    let output = inspect(&node.data, &["verify"]);
    assert_eq!(output.status.code(), STORAGE_FAULT, "{}: {}", path.display(), text(&output));
    let output = inspect(&node.data, &["verify", "-o", "json"]);
    assert_eq!(output.status.code(), STORAGE_FAULT, "{}: {}", path.display(), text(&output));
    at.iter().for_each(|&at| flip(path, at));
}

/// A node must not serve data that differs from what it wrote.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_damaged_value_never_shows_it() {
    let cluster = Cluster::start().await;
    let marker = "this value is going to be damaged on one disk ".repeat(4);
    cluster.node(0).client.ok(&Command::put_key("rows", "marked", &marker)).await;
    cluster.wait_caught_up(READY_MAX).await;
    let node = cluster.holder(&[1, 2]).await;
    node.terminate();
    for gid in [1, 2] {
        let state = node.state(gid).join("data.mdb");
        positions(&state, &marker).into_iter().for_each(|at| flip(&state, at));
    }
    node.start();
    tests::deadline::until("an end or the true value", READY_MAX, async || {
        if node.ended().is_some() {
            return Ok(());
        }
        let get = Command::get_key("rows", "marked").stale();
        let response = node.send(&get).await.map_err(|none| none.why)?;
        if response.status != 200 {
            return Err(format!("{}: {}", response.status, response.text()));
        }
        assert_eq!(response.triple().value, marker, "it shows the damaged value");
        Ok(())
    })
    .await;
    for other in cluster.nodes.iter().filter(|other| other.index != node.index) {
        let found = other.client.ok(&Command::get_key("rows", "marked")).await.triple();
        assert_eq!(found.value, marker);
    }
}
