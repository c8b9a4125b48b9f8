//! Fills real file systems, and runs each remedy that a hint or the manual names.

use serde_json::Value;
use tests::deadline::until;
use tests::small_disk::SmallDisk;
use tests::{Client, Cluster, Command, Options};

use super::history::assert_history_gives_way;
use super::{WAIT_MAX, fill, random_value, write_eventually, written};

const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 160 * MIB;

async fn on_small_disks(nodes: usize) -> (Cluster, Vec<SmallDisk>) {
    let options = Options::default().nodes(nodes).set("limits.request_timeout", "10s");
    let options = options.set("storage.disk_reserve", "64MiB").set("storage.disk_floor", "8MiB");
    let cluster = Cluster::start_with(options).await;
    let mut disks = Vec::new();
    for node in &cluster.nodes {
        node.terminate();
        let disk = SmallDisk::mount(node, DISK_BYTES);
        disk.start(node);
        disks.push(disk);
    }
    cluster.wait_settled().await;
    (cluster, disks)
}

async fn wait_until_rejected(client: &Client) {
    let put = Command::put_key("rows", "0", "v");
    let is_rejected = async || (!written(client, &put).await).then_some(()).ok_or("written".into());
    until("a rejected write", WAIT_MAX, is_rejected).await;
}

async fn wait_for_second_copy(client: &Client, expected: bool) {
    until("a change of the snapshot warning", WAIT_MAX, async || {
        let health = client.request("GET", "/v1/health", "").await.unwrap();
        let health = String::from_utf8_lossy(&health.body).into_owned();
        (health.contains("no current snapshot") != expected).then_some(()).ok_or(health)
    })
    .await;
}

async fn write_rows(client: &Client, rows: usize) {
    let value = random_value();
    for row in 0..rows {
        write_eventually(client, &Command::put_key("rows", &row.to_string(), &value)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_history_gives_way_on_a_full_disk() {
    let (cluster, _disks) = on_small_disks(1).await;
    assert_history_gives_way(&cluster, 400).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_without_history_do_not_fill_the_disk_with_log() {
    let (cluster, _disks) = on_small_disks(1).await;
    let put = Command::put_key("rows", "k", &random_value());
    for _ in 0..400 {
        write_eventually(&cluster.node(0).client, &put).await;
    }
}

async fn deletes_and_a_drop_free_the_disks(nodes: usize) {
    let (cluster, disks) = on_small_disks(nodes).await;
    let client = &cluster.node(0).client;
    cluster.shell("rdbctl collections create rows --ordered").ok();
    let rows = fill(client, "rows").await;
    for row in 0..rows * 2 / 3 {
        client.ok(&Command::delete_key("rows", &row.to_string())).await;
    }
    write_rows(client, rows / 4).await;

    fill(client, "rows").await;
    client.ok(&Command::drop_collection("rows")).await;
    write_rows(client, 4).await;
    until("free space in the file systems", WAIT_MAX, async || {
        let free_bytes = disks.iter().map(SmallDisk::free_bytes).min().unwrap();
        (free_bytes > 96 * MIB).then_some(()).ok_or(format!("{} MiB", free_bytes / MIB))
    })
    .await;
    assert!(cluster.nodes.iter().all(tests::Node::is_running), "a node exited");
    cluster.wait_settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_and_a_drop_free_the_disk_of_a_single_node() {
    deletes_and_a_drop_free_the_disks(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_and_a_drop_free_the_disks_of_three_nodes() {
    deletes_and_a_drop_free_the_disks(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_another_program_fills_allows_a_backup_and_recovers_when_it_is_freed() {
    const ROWS: usize = 20;
    let (cluster, disks) = on_small_disks(1).await;
    let node = cluster.node(0);
    write_rows(&node.client, ROWS).await;
    cluster.shell("rdbctl snapshot").ok();
    disks[0].fill(24 * MIB);
    wait_until_rejected(&node.client).await;
    wait_for_second_copy(&node.client, false).await;
    let file = cluster.root().join("full.backup");
    cluster.shell(&format!("rdbctl backup {}", file.display())).ok();
    let verify = format!("rdbctl backup verify {} -o json", file.display());
    assert_eq!(cluster.shell(&verify).json::<Value>()["backup"]["rows"], ROWS);
    disks[0].remove_filler();
    write_rows(&node.client, 1).await;
    wait_for_second_copy(&node.client, true).await;

    disks[0].fill(4 * MIB);
    let exit =
        until("an exit at the floor", WAIT_MAX, async || node.ended().ok_or("it runs".into()));
    assert_eq!(exit.await.code(), Some(21));
    disks[0].remove_filler();
    disks[0].start(node);
    node.wait_ready(WAIT_MAX).await;
    write_rows(&node.client, 1).await;
    assert_eq!(cluster.shell("rdbctl count rows").ok().trim(), ROWS.to_string());
}
