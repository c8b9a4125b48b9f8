//! Lets all kinds of background work meet on one node.
//!
//! The node holds a backup and an etcd snapshot that nobody reads, and scrubs and moves shards all
//! the time. Meanwhile it shrinks a state, and then installs a snapshot. The tests of `state` put
//! an install in the middle of a shrink, which real timing rarely does.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use api::wire::etcd::maintenance_client::MaintenanceClient;
use api::wire::etcd::{SnapshotRequest, SnapshotResponse};
use tests::deadline::until;
use tests::scrape::scrape;
use tests::small_disk::SmallDisk;
use tests::{Client, Cluster, Command, Node};
use tonic::Streaming;

use super::{MIB, small_reserve};
use crate::space::{WAIT_MAX, random_value, write_eventually};

/// More than the buffers of a connection hold, so that an unread etcd snapshot stalls.
const KEPT_ROWS: usize = 24;

/// Enough to make a state due for a shrink when they are dropped.
const DROPPED_ROWS: usize = 50;

const INSTALLS: &str = r#"rdb_snapshot_install_duration_seconds_count{group="1"}"#;

#[tokio::test(flavor = "multi_thread")]
async fn background_work_composes_with_space_for_spool_files() {
    background_work_composes(1_000 * MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn background_work_composes_on_a_low_disk() {
    background_work_composes(170 * MIB).await;
}

async fn background_work_composes(disk_bytes: u64) {
    let options = small_reserve().nodes(3).groups(2).zones("a,b,c");
    let options = options.set("storage.scrub_window", "10s").set("storage.log_keep_entries", "0");
    let mut cluster = Cluster::start_with(options).await;
    let [etcd_url] = cluster.listen_etcd(0, ["http://"]).await;
    let node = cluster.node(0);
    node.terminate();
    let disk = SmallDisk::mount(node, disk_bytes);
    disk.start(node);
    node.wait_ready(WAIT_MAX).await;

    // Backups are spooled on the leaders.
    cluster.rdbctl_eventually("cluster set leader_zone=a").await;
    for (name, rows) in [("etcd", KEPT_ROWS), ("dropped", DROPPED_ROWS), ("moving", 1)] {
        move_collection(&cluster, name, 1).await;
        cluster.rdbctl_eventually(&format!("collections create {name} --ordered")).await;
        write_rows(&node.client, name, rows).await;
    }

    tokio::select! {
        () = keep_moving(&cluster) => {}
        () = shrink_and_install(&cluster, &etcd_url) => {}
    }

    cluster.wait_idle().await;
    until("no leftover files", 2 * WAIT_MAX, async || match leftovers(node, &disk) {
        files if files.is_empty() => Ok(()),
        files => Err(format!("{files:?}")),
    })
    .await;
    let backup = cluster.root().join("last.backup");
    cluster.rdbctl_eventually(&format!("backup {}", backup.display())).await;
    for node in &cluster.nodes {
        assert!(node.is_running() && !node.log().contains("restarting"), "{}", node.log());
        for (name, row) in [("etcd", KEPT_ROWS - 1), ("moving", 0)] {
            let found = node.client.ok(&Command::get_key(name, &row.to_string())).await;
            assert!(found.triple().value == random_value(), "{name} differs on {}", node.name);
        }
    }
}

async fn shrink_and_install(cluster: &Cluster, etcd_url: &str) {
    let node = cluster.node(0);
    let other = cluster.node(1);

    let readers = IdleReaders::start(node, etcd_url).await;
    write_eventually(&other.client, &Command::drop_collection("dropped")).await;
    until("a shrink", WAIT_MAX, async || {
        node.log().contains("shrank the state of group 1").then_some(()).ok_or(node.log())
    })
    .await;
    readers.release(node).await;

    let readers = IdleReaders::start(node, etcd_url).await;
    let installs = async || scrape(node).await.value(INSTALLS);
    let installs_before = installs().await;
    until("an install", 2 * WAIT_MAX, async || {
        node.pause();
        write_and_purge(&cluster.nodes[1..]).await;
        node.resume();
        write_eventually(&node.client, &Command::get_key("etcd", "last")).await;
        (installs().await > installs_before).then_some(()).ok_or(node.log())
    })
    .await;
    node.wait_ready(WAIT_MAX).await;
    readers.release(node).await;
}

/// Writes for longer than the leader keeps the connection to a paused node, and takes snapshots.
async fn write_and_purge(nodes: &[Node]) {
    for node in nodes.iter().cycle().take(16) {
        write_eventually(&node.client, &Command::put_key("etcd", "last", "v")).await;
        node.client.request("POST", "/v1/snapshots", "").await.unwrap();
        tokio::time::sleep(Duration::from_millis(600)).await;
    }
}

/// A backup and an etcd snapshot that have started, and that nobody reads.
struct IdleReaders {
    backup_id: String,
    _etcd_snapshot: Streaming<SnapshotResponse>,
}

impl IdleReaders {
    async fn start(node: &Node, etcd_url: &str) -> Self {
        let backup_id = until("a backup", WAIT_MAX, async || {
            let response = node.client.request("POST", "/v1/backups?format=2", "").await;
            let backup: serde_json::Value = response.map_err(|none| none.why)?.json();
            backup["manifest"]["id"].as_str().map(str::to_owned).ok_or(backup.to_string())
        });
        let etcd_snapshot = until("an etcd snapshot", WAIT_MAX, async || {
            let mut etcd = MaintenanceClient::connect(etcd_url.to_owned()).await.unwrap();
            etcd.snapshot(SnapshotRequest {}).await.map_err(|status| status.to_string())
        });
        Self { backup_id: backup_id.await, _etcd_snapshot: etcd_snapshot.await.into_inner() }
    }

    async fn release(self, node: &Node) {
        let path = format!("/v1/backups/{}", self.backup_id);
        assert_eq!(node.client.request("DELETE", &path, "").await.unwrap().status, 204);
    }
}

async fn keep_moving(cluster: &Cluster) {
    for gid in [2, 1].into_iter().cycle() {
        move_collection(cluster, "moving", gid).await;
    }
}

async fn move_collection(cluster: &Cluster, name: &str, gid: u32) {
    let shard = api::shard::for_key(name, b"").0;
    cluster.rdbctl_eventually(&format!("shard move {shard} --to {gid}")).await;
}

async fn write_rows(client: &Client, collection: &str, rows: usize) {
    let value = random_value();
    for row in 0..rows {
        write_eventually(client, &Command::put_key(collection, &row.to_string(), &value)).await;
    }
}

/// Returns the node's temporary files, and the deleted data files and spools that it holds open.
fn leftovers(node: &Node, disk: &SmallDisk) -> Vec<PathBuf> {
    let list = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = ["1/scratch", "1/incoming", "2/scratch", "2/incoming"];
    let temporary = folders.iter().flat_map(|name| list(disk.path().join("state").join(name)));

    let descriptors = list(format!("/proc/{}/fd", node.started().unwrap()).into());
    let open = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok());
    let deleted = open.filter(|path| {
        let path = path.to_string_lossy();
        path.ends_with("(deleted)")
            && [".mdb", ".gz", "spool"].iter().any(|kind| path.contains(kind))
    });
    temporary.map(|entry| entry.path()).chain(deleted).collect()
}
