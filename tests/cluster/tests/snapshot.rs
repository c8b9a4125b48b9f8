//! Tests that a lagging node catches up from a snapshot, and that nodes take snapshots on request.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use api::snapshot::{Goal, SnapshotRequested};
use api::status::SnapshotStatus;
use flate2::read::GzDecoder;
use sha2::{Digest, Sha256};
use tests::binary::inspect_json;
use tests::bulk::Bulk;
use tests::deadline::until;
use tests::scrape::scrape;
use tests::{Cluster, Command, Node, Options};

const READY_MAX: Duration = Duration::from_secs(30);
const BULK: Bulk = Bulk { rows: 3000, value_bytes: 400, writers: 32 };

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_behind_the_purged_log_catches_up_by_snapshot() {
    let mut cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    let away = cluster.holder(&[1, 2]).await.index;
    cluster.node(away).kill();
    cluster.wait_led().await;
    let others: Vec<_> = cluster.running().map(|node| node.client.clone()).collect();
    let ids = Command::append("ids", "k", "once").id("while-it-was-away");
    others[0].ok(&ids).await;
    BULK.load(&others).await;
    others[0].ok(&Command::drop_collection("ids")).await;
    cluster.wait_caught_up(READY_MAX).await;
    for gid in [1, 2] {
        let last = log_position(&cluster.nodes[away], gid, "last");
        // Any of them may lead when the follower returns.
        for node in cluster.voters(gid).await.into_iter().filter(|node| node.index != away) {
            // A snapshot from the start of the load would not allow a long enough purge.
            request_snapshots(node).await;
            until(&format!("a purge of group {gid} beyond {last:?}"), READY_MAX, async || {
                let purged = log_position(node, gid, "purged");
                if purged > last { Ok(()) } else { Err(format!("purged up to {purged:?}")) }
            })
            .await;
        }
    }
    let leaders = [cluster.leader(1).await, cluster.leader(2).await];
    let away_node = cluster.node(away);
    let took = away_node.start_ready(READY_MAX).await;
    cluster.wait_caught_up(READY_MAX).await;
    eprintln!("ready after {took:?}");
    for (gid, leader) in [1, 2].into_iter().zip(leaders) {
        assert!(!away_node.snapshots(gid).is_empty(), "it caught up without a snapshot of {gid}");
        let count = |what: &str| format!("rdb_snapshot_{what}_seconds_count{{group=\"{gid}\"}}");
        assert!(scrape(away_node).await.value(&count("install_duration")) >= 1.0);
        let leader = scrape(leader).await;
        assert!(leader.value(&count("build_duration")) >= 1.0);
        assert!(leader.value(&format!("rdb_snapshot_bytes{{group=\"{gid}\"}}")) > 0.0);
    }
    has_every_row(away_node).await;
    assert!(away_node.client.ok(&ids).await.is_replay());

    let away_node = cluster.node(away);
    away_node.kill();
    away_node.start_ready(READY_MAX).await;
    cluster.wait_caught_up(READY_MAX).await;
    has_every_row(away_node).await;
    cluster.kill_all();
    cluster.resume(&[]).await;
    BULK.verify(&cluster.clients(), 200).await;
}

/// Reads an index of a group's log from the node's data directory.
fn log_position(node: &Node, gid: u32, column: &str) -> Option<u64> {
    let summary = inspect_json(&node.data, "summary").ok()?;
    summary["log"].as_array()?.iter().find(|log| log["group"] == gid)?[column].as_u64()
}

/// Uses stale reads, so that only the node's own state is checked.
async fn has_every_row(node: &Node) {
    let alone = [node.client.clone()];
    BULK.verify_stale(&alone, BULK.rows).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_gzip_named_by_their_hash_and_old_ones_go() {
    let cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    BULK.load(&cluster.clients()).await;
    BULK.load(&cluster.clients()).await;
    for gid in [1, 2] {
        for node in cluster.voters(gid).await {
            // A third file exists between the end of a build and the deletion of the oldest.
            let what = format!("one or two snapshots of group {gid} on {}", node.name);
            until(&what, READY_MAX, async || {
                let found = node.snapshots(gid);
                if matches!(found.len(), 1 | 2) { Ok(()) } else { Err(format!("{found:?}")) }
            })
            .await;
        }
    }
    cluster.nodes.iter().for_each(Node::kill);
    for node in &cluster.nodes {
        for gid in [1, 2] {
            node.snapshots(gid).iter().for_each(|path| is_whole(path));
        }
    }
}

/// Requests snapshots from a node, which takes them in the background.
async fn request_snapshots(node: &Node) -> SnapshotRequested {
    let response = node.client.request("POST", "/v1/snapshots", "").await;
    let response = response.unwrap_or_else(|none| panic!("{}: {}", node.name, none.why));
    assert_eq!(response.status, 202, "{}: {}", node.name, response.text());
    let requested: SnapshotRequested = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(requested.node, node.name);
    requested
}

/// Waits until the node's snapshots reach the requested indexes, and returns them by group.
async fn taken(node: &Node, requested: &SnapshotRequested) -> BTreeMap<u32, SnapshotStatus> {
    until(&format!("snapshots of {}", node.name), READY_MAX, async || {
        let status = node.status().await?;
        let enough = |goal: &Goal| {
            let snapshot = status.group(goal.gid)?.snapshot.clone();
            Some((goal.gid, snapshot.filter(|snapshot| snapshot.index >= goal.index)?))
        };
        let all: Option<_> = requested.groups.iter().map(enough).collect();
        all.ok_or_else(|| format!("{requested:?}: {status:?}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_takes_snapshots_and_a_second_one_only_of_changed_groups() {
    let cluster = Cluster::start().await;
    let node = cluster.holder(&[1, 2]).await;
    let response = node.client.ok(&Command::put_key("users", "alice", "1")).await;
    let written = response.group().unwrap();
    cluster.wait_caught_up(READY_MAX).await;
    assert!(cluster.groups().into_iter().all(|gid| node.snapshots(gid).is_empty()));

    let requested = request_snapshots(node).await;
    assert!(requested.groups.iter().map(|goal| goal.gid).eq(cluster.groups()), "{requested:?}");
    let first = taken(node, &requested).await;
    for (&gid, snapshot) in &first {
        let path = node.state(gid).join(&snapshot.file);
        assert_eq!(node.snapshots(gid), std::slice::from_ref(&path));
        assert_eq!(fs::metadata(&path).unwrap().len(), snapshot.bytes);
        is_whole(&path);
    }
    let others = cluster.nodes.iter().filter(|other| other.index != node.index);
    for other in others {
        assert!(other.snapshots(written).is_empty(), "{} received no request", other.name);
    }

    // An immediate second request has nothing to do. After a write, that row's group has.
    request_snapshots(node).await;
    node.client.ok(&Command::put_key("users", "alice", "2")).await;
    cluster.wait_caught_up(READY_MAX).await;
    let requested = request_snapshots(node).await;
    let second = taken(node, &requested).await;
    assert!(second[&written].index > first[&written].index);
    is_whole(&node.state(written).join(&second[&written].file));
    let page = scrape(node).await;
    for Goal { gid, index } in requested.groups {
        let series = format!("rdb_snapshot_build_duration_seconds_count{{group=\"{gid}\"}}");
        // A new leader's first entry also causes a new snapshot.
        if index <= first[&gid].index {
            assert_eq!((page.value(&series), &second[&gid]), (1.0, &first[&gid]), "group {gid}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_status_has_sizes() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes {
        until(&format!("sizes of {}", node.name), READY_MAX, async || {
            let status = node.status().await?;
            let storage = status.storage.ok_or("no storage")?;
            let measured = |bytes: Option<u64>| bytes.is_some_and(|bytes| bytes > 0);
            let states = status.groups.iter().all(|group| measured(group.state_bytes));
            let whole = measured(storage.log_bytes) && states && storage.free_bytes > 0;
            whole.then_some(()).ok_or_else(|| format!("{status:?}"))
        })
        .await;
    }
}

fn is_whole(path: &Path) {
    let bytes = fs::read(path).unwrap();
    let name = path.file_name().unwrap().to_str().unwrap();
    let hash = name.strip_prefix("state_").unwrap().strip_suffix(".gz").unwrap();
    assert_eq!(hash, hex::encode(Sha256::digest(&bytes)), "{}", path.display());
    let mut state = GzDecoder::new(File::open(path).unwrap());
    let unpacked = io::copy(&mut state.by_ref(), &mut io::sink()).unwrap();
    assert!(unpacked > u64::try_from(bytes.len()).unwrap(), "{}", path.display());
}
