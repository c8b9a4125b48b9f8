//! Fills real file systems, and runs each remedy that a hint or the manual names.

mod background;
mod damaged_log;
mod generated;
mod random_rows;

use std::fs;

use futures::future::join_all;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::small_disk::SmallDisk;
use tests::{Client, Cluster, Command, Node, Options, binary, released};

use super::history::assert_history_gives_way;
use super::{WAIT_MAX, fill, random_value, write_eventually, written};

const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 160 * MIB;
const FLOOR_BYTES: u64 = 8 * MIB;

fn small_reserve() -> Options {
    let options = Options::default().set("limits.request_timeout", "10s");
    options.set("storage.disk_reserve", "64MiB").set("storage.disk_floor", "8MiB")
}

fn move_to_small_disk(node: &Node) -> SmallDisk {
    node.terminate();
    let disk = SmallDisk::mount(node, DISK_BYTES);
    disk.start(node);
    disk
}

async fn on_small_disks(nodes: usize) -> (Cluster, Vec<SmallDisk>) {
    let cluster = Cluster::start_with(small_reserve().nodes(nodes)).await;
    let disks = cluster.nodes.iter().map(move_to_small_disk).collect();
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

async fn wait_for_rejected_entries(node: &Node) {
    until("rejected entries", WAIT_MAX, async || {
        let log = node.log();
        log.contains("lacks the space for what the leader sends").then_some(()).ok_or(log)
    })
    .await;
}

async fn wait_for_shrunk_log(node: &Node) {
    until("a shrunk log", WAIT_MAX, async || {
        node.log().contains("shrank the log").then_some(()).ok_or(node.log())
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
async fn largest_history_is_trimmed_on_a_full_disk() {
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
    assert!(cluster.nodes.iter().all(Node::is_running), "a node exited");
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
async fn deletes_in_a_state_that_cannot_shrink_let_the_writes_of_other_groups_resume() {
    let cluster = Cluster::start_with(small_reserve().nodes(1)).await;
    for (name, gid) in [("rows", 1), ("other", 2)] {
        let shard = api::shard::for_key(name, b"").0;
        cluster.shell(&format!("rdbctl shard move {shard} --to {gid}")).ok();
        cluster.shell(&format!("rdbctl collections create {name} --ordered")).ok();
    }
    let node = cluster.node(0);
    node.terminate();
    let disk = SmallDisk::mount(node, 2 * DISK_BYTES);
    disk.start(node);

    let rows = fill(&node.client, "rows").await;
    fill(&node.client, "other").await;
    for row in 0..rows / 2 {
        write_eventually(&node.client, &Command::delete_key("rows", &row.to_string())).await;
    }

    let value = random_value();
    for row in 0..10 {
        write_eventually(&node.client, &Command::put_key("other", &format!("x{row}"), &value))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_whose_ids_keep_their_values_stop_before_the_floor() {
    const ROWS: usize = 24_000;
    let options = small_reserve().nodes(1).groups(1).set("storage.on_disk_floor", "exit");
    let cluster = Cluster::start_with(options).await;
    let node = cluster.node(0);
    let disk = move_to_small_disk(node);
    let value = "v".repeat(900);
    let keys = Vec::from_iter((0..ROWS).map(|row| row.to_string()));
    for keys in keys.chunks(100) {
        let puts = Vec::from_iter(keys.iter().map(|key| Command::put_key("rows", key, &value)));
        join_all(puts.iter().map(|put| write_eventually(&node.client, put))).await;
    }

    // The log gives way first.
    disk.fill(40 * MIB);
    wait_for_shrunk_log(node).await;
    node.pause();
    disk.fill(16 * MIB);
    node.resume();
    wait_until_rejected(&node.client).await;

    // Each page keeps some of its rows.
    let rows = cluster.library().kv("rows");
    for keys in keys.chunks(100) {
        let deletes = keys.iter().step_by(2).map(|key| rows.delete(key).into_future());
        if let Some(error) = join_all(deletes).await.into_iter().find_map(Result::err) {
            assert!(error.to_string().contains("rdbctl del --prefix"), "{error}");
            break;
        }
    }
    cluster.shell("rdbctl del --prefix rows 100").ok();
    assert!(node.is_running() && disk.free_bytes() > FLOOR_BYTES, "{}", node.log());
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

    // The node deletes its snapshot first, which would lift it above its floor again.
    disks[0].fill(24 * MIB);
    wait_for_second_copy(&node.client, false).await;
    // Replacing the filler frees its space for a moment, in which a new snapshot could start.
    node.pause();
    disks[0].fill(5 * MIB);
    node.resume();
    node.wait_reason(&["this node waits for space"], WAIT_MAX).await;
    assert_eq!(node.client.page("/readyz?serving").await.unwrap().status, 200);
    assert_eq!(cluster.shell("rdbctl count rows").ok().trim(), ROWS.to_string());
    assert!(!written(&node.client, &Command::delete_key("rows", "0")).await);

    disks[0].remove_filler();
    node.wait_ready(WAIT_MAX).await;
    write_rows(&node.client, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_write_finds_no_byte_left_restarts_and_waits_for_space() {
    let (cluster, disks) = on_small_disks(1).await;
    let node = cluster.node(0);
    write_rows(&node.client, 1).await;
    let pid = node.pid();

    // The write must arrive before the node has measured its disk again.
    let long = Command::put_key("rows", "long", &"v".repeat(1_000_000));
    until("a write that fails", WAIT_MAX, async || {
        node.wait_ready(WAIT_MAX).await;
        node.pause();
        disks[0].fill(0);
        node.resume();
        let _any_result = join_all([&long; 8].map(|put| node.send(put))).await;
        if node.log().contains("restarting to recover") {
            return Ok(());
        }
        disks[0].remove_filler();
        Err("the node has seen the full disk in time".to_owned())
    })
    .await;
    node.wait_reason(&["waiting for free disk space"], WAIT_MAX).await;

    disks[0].remove_filler();
    node.wait_ready(WAIT_MAX).await;
    node.client.ok(&Command::get_key("rows", "0")).await;
    assert_eq!(node.pid(), pid);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fullest_follower_waits_at_its_floor_and_replaces_its_state_once_a_copy_fits() {
    let cluster = Cluster::start_with(small_reserve().nodes(3).groups(1)).await;
    let node = cluster.beside(cluster.leader(1).await);
    let client = &cluster.beside(node).client;
    let disk = move_to_small_disk(node);
    node.wait_ready(WAIT_MAX).await;

    write_rows(client, 400).await;
    until("a stall of the follower", WAIT_MAX, async || {
        let health = client.page("/v1/health").await.map_err(|none| none.why)?.text();
        health.contains("it lacks committed entries").then_some(()).ok_or(health)
    })
    .await;
    assert!(node.is_running() && disk.free_bytes() > 2 * MIB, "{}", disk.free_bytes());

    cluster.shell("rdbctl del --prefix rows '' --yes").ok();
    client.ok(&Command::put_key("rows", "k", "after")).await;
    cluster.wait_caught_up(2 * WAIT_MAX).await;
    node.wait_ready(WAIT_MAX).await;
    assert_eq!(
        node.client.ok(&Command::get_key("rows", "k").stale()).await.triple().value,
        "after"
    );
}

/// No single state is large enough to lift the disk to the limit for copies.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_at_its_floor_comes_back_once_its_collection_was_dropped() {
    let cluster = Cluster::start_with(small_reserve().nodes(3).groups(4)).await;
    let client = &cluster.node(0).client;
    let node = cluster.node(2);
    let disk = move_to_small_disk(node);
    write_rows(client, 36).await;
    cluster.wait_caught_up(WAIT_MAX).await;

    // The log gives way first.
    disk.fill(30 * MIB);
    wait_for_shrunk_log(node).await;
    node.pause();
    disk.fill(5 * MIB);
    node.resume();
    node.wait_reason(&["this node waits for space"], WAIT_MAX).await;

    write_eventually(client, &Command::drop_collection("rows").id("drop")).await;
    write_rows(client, 1).await;
    cluster.wait_caught_up(2 * WAIT_MAX).await;
    until("the space of the dropped rows", WAIT_MAX, async || {
        let free_bytes = disk.free_bytes();
        (free_bytes > 2 * FLOOR_BYTES).then_some(()).ok_or(format!("{} MiB", free_bytes / MIB))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_catches_up_on_deletes_whose_estimates_do_not_fit_together() {
    const ROWS: usize = 50;
    let options = small_reserve().nodes(3).groups(1).set("storage.auto_repair", "false");
    let cluster = Cluster::start_with(options).await;
    let node = cluster.beside(cluster.leader(1).await);
    let client = &cluster.beside(node).client;
    let disk = move_to_small_disk(node);
    cluster.shell("rdbctl collections create rows --ordered").ok();
    write_rows(client, ROWS).await;
    cluster.wait_caught_up(WAIT_MAX).await;

    node.terminate();
    disk.fill(50 * MIB);
    for row in 0..ROWS {
        write_eventually(client, &Command::delete_key("rows", &row.to_string())).await;
    }
    disk.start(node);
    wait_for_rejected_entries(node).await;
    cluster.wait_caught_up(WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_catches_up_on_short_appends_stays_above_its_floor() {
    follower_catches_up_on_appends(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_gets_a_row_together_with_its_appends_stays_above_its_floor() {
    follower_catches_up_on_appends(0).await;
}

async fn follower_catches_up_on_appends(known_rows: usize) {
    let options = small_reserve().nodes(3).groups(1).set("storage.on_disk_floor", "exit");
    let cluster = Cluster::start_with(options).await;
    let node = cluster.beside(cluster.leader(1).await);
    let client = &cluster.beside(node).client;
    let disk = move_to_small_disk(node);
    cluster.shell("rdbctl collections create rows --ordered").ok();
    write_rows(client, known_rows).await;
    cluster.wait_caught_up(WAIT_MAX).await;

    // Each append copies the whole row to the history.
    node.terminate();
    disk.fill(50 * MIB);
    write_rows(client, 1 - known_rows).await;
    for _ in 0..120 {
        write_eventually(client, &Command::append("rows", "0", "x")).await;
    }
    disk.start(node);
    wait_for_rejected_entries(node).await;

    disk.remove_filler();
    cluster.wait_caught_up(WAIT_MAX).await;
    assert!(node.is_running(), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_take_an_entry_with_more_appends_than_their_disks_could_hold() {
    let (cluster, _disks) = on_small_disks(3).await;
    let client = &cluster.node(0).client;
    cluster.shell("rdbctl collections create rows --ordered").ok();
    write_rows(client, 1).await;
    cluster.wait_caught_up(WAIT_MAX).await;

    let append = Command::append("rows", "0", "x");
    let _some_time_out = join_all((0..500).map(|_| client.send_within(&append, WAIT_MAX))).await;

    write_rows(client, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_build_of_a_value_index_leaves_the_last_space_to_writes() {
    let (cluster, disks) = on_small_disks(1).await;
    let node = cluster.node(0);
    node.terminate();
    disks[0].fill(74 * MIB);
    disks[0].start(node);
    write_eventually(&node.client, &Command::put_key("rows", "k", "v")).await;

    let find = Command::find("rows", "v");
    let response = node.client.send_within(&find, WAIT_MAX).await.unwrap();
    assert_eq!(response.header("rdb-error"), "indexing", "{response:?}");

    disks[0].remove_filler();
    write_eventually(&node.client, &find).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_nodes_report_one_that_lacks_the_space_to_start() {
    let cluster = Cluster::start_with(small_reserve().nodes(3)).await;
    let node = cluster.node(2);
    let disk = move_to_small_disk(node);
    node.wait_ready(WAIT_MAX).await;
    node.terminate();
    disk.fill(2 * MIB);
    disk.start(node);

    until("a report of the waiting node", WAIT_MAX, async || {
        let health = cluster.node(0).client.page("/v1/health").await.map_err(|none| none.why)?;
        let health = health.text();
        health.contains("is not ready: waiting for free disk space").then_some(()).ok_or(health)
    })
    .await;

    disk.remove_filler();
    cluster.wait_settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_although_its_own_temporary_files_fill_the_disk() {
    let (cluster, disks) = on_small_disks(1).await;
    let node = cluster.node(0);
    node.kill();

    let scratch = disks[0].path().join("state/1/scratch");
    fs::create_dir_all(&scratch).unwrap();
    let size = usize::try_from(disks[0].free_bytes() - MIB).unwrap();
    fs::write(scratch.join("packed"), vec![1; size]).unwrap();
    disks[0].start(node);
    node.wait_ready(WAIT_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_inodes_waits_and_resumes() {
    let (cluster, disks) = on_small_disks(1).await;
    let node = cluster.node(0);
    node.terminate();
    let folder = disks[0].path().join("files");
    fs::create_dir(&folder).unwrap();
    let is_rejected = |name: u32| fs::write(folder.join(name.to_string()), "").is_err();
    assert!((0..10_000).any(is_rejected));

    disks[0].start(node);
    node.wait_reason(&["waiting for free disk space"], WAIT_MAX).await;
    let status = cluster.shell("rdbctl status").out;
    assert!(status.contains("inodes") && !status.contains("part of a cluster"), "{status}");

    fs::remove_dir_all(folder).unwrap();
    node.wait_ready(WAIT_MAX).await;
    write_rows(&node.client, 1).await;
    assert!(!node.log().contains("restarting"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn short_writes_whose_history_does_not_fit_are_rejected_together_and_run_singly() {
    let (cluster, _disks) = on_small_disks(1).await;
    let client = &cluster.node(0).client;
    cluster.shell("rdbctl collections create rows --ordered").ok();
    write_rows(client, 120).await;

    let puts = (0..120).map(|row| json!({"put": {"key": row.to_string(), "value": "v"}}));
    let body = json!({"then": Vec::from_iter(puts)}).to_string();
    until("a rejection with a hint", WAIT_MAX, async || {
        let response = client.request("POST", "/v1/txn/rows", body.clone()).await.unwrap();
        assert_eq!((response.status, response.header("rdb-applied")), (507, "no"));
        response.text().contains("fewer rows").then_some(()).ok_or(response.text())
    })
    .await;
    write_eventually(client, &Command::put_key("rows", "0", "v")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_heals_the_disks_that_release_0_4_has_filled() {
    let release = released::binary(released::V0_4).await;
    let mut cluster = Cluster::start_with(small_reserve().nodes(3).binary(&release)).await;
    let disks = Vec::from_iter(cluster.nodes.iter().map(move_to_small_disk));
    cluster.wait_settled().await;
    let client = cluster.another_client(0);
    let rows = fill(&client, "rows").await;

    for node in &cluster.nodes {
        node.terminate();
    }
    for (node, disk) in cluster.nodes.iter_mut().zip(&disks) {
        node.command[0] = binary::path().display().to_string();
        disk.start(node);
    }
    for node in &cluster.nodes {
        node.wait_ready(WAIT_MAX).await;
    }

    // The log and the snapshots have given way, so this needs no delete.
    write_rows(&client, 8).await;
    assert_eq!(cluster.shell("rdbctl count rows").ok().trim(), rows.to_string());
}
