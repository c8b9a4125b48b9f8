//! Tests that nodes repair damaged files by themselves, and keep their data when they cannot.
//!
//! Clients read throughout, because their errors must not change how a node handles its damage.

mod devices;
mod environment;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use tests::damage::{flip, positions};
use tests::deadline::until;
use tests::scrape::scrape;
use tests::{Client, Cluster, Command, Node, Options};
use tokio::task::JoinSet;

const WAIT_MAX: Duration = Duration::from_secs(90);
const VALUE: &str = "a value whose bytes are going to be damaged";

const READERS_PER_NODE: usize = 3;
const READ_PAUSE: Duration = Duration::from_millis(5);

/// A cluster whose first group has [`VALUE`], and its readers.
async fn with_value(options: Options) -> (Cluster, JoinSet<()>) {
    let cluster = Cluster::start_with(options.groups(1).set("storage.log_keep_entries", "0")).await;
    cluster.node(0).client.ok(&Command::put_key("rows", "k", VALUE)).await;
    cluster.node(0).client.ok(&Command::put_key("rows", "hot", "v")).await;
    cluster.wait_caught_up(WAIT_MAX).await;

    let readers = keep_reading(&cluster);
    (cluster, readers)
}

/// Reads an intact row through every node, until the result is dropped.
fn keep_reading(cluster: &Cluster) -> JoinSet<()> {
    let read = |client: Client| async move {
        loop {
            let _served_or_not = client.send(&Command::get_key("rows", "hot")).await;
            tokio::time::sleep(READ_PAUSE).await;
        }
    };
    (0..READERS_PER_NODE).flat_map(|_| cluster.clients()).map(read).collect()
}

/// Makes every node take snapshots, and purge its logs up to them.
async fn purge_logs(cluster: &Cluster) {
    cluster.shell("rdbctl snapshot").ok();
    for node in &cluster.nodes {
        until("a purged log", WAIT_MAX, async || has_purged_puts(cluster, node)).await;
    }
}

fn has_purged_puts(cluster: &Cluster, node: &Node) -> Result<(), String> {
    let inspect = format!("rdb inspect {} log --group 1", node.data.display());
    let entries = cluster.shell(&inspect).ok().to_owned();
    (!entries.contains("put")).then_some(()).ok_or(entries)
}

fn flip_value(file: &Path) {
    let found = positions(file, VALUE);
    assert!(!found.is_empty(), "{} lacks the value", file.display());
    found.into_iter().for_each(|at| flip(file, at));
}

/// Damages the state of a stopped node, and deletes the snapshots that could rebuild it.
fn lose_state(node: &Node, gid: u32) {
    fs::write(node.state(gid).join("data.mdb"), vec![0xAB; 16 << 10]).unwrap();
    node.snapshots(gid).iter().for_each(|file| fs::remove_file(file).unwrap());
}

/// Waits until health names the repair, and the node serves the value.
async fn wait_repaired(node: &Node, part: &str) {
    let notice = format!("{} has repaired damage to {part}", node.name);
    until("the report of a repair", WAIT_MAX, async || {
        let health = node.client.page("/v1/health").await.map_err(|none| none.why)?.text();
        health.contains(&notice).then_some(()).ok_or(health)
    })
    .await;
    node.wait_ready(WAIT_MAX).await;

    // The group has no leader for as long as its majority needs a node that is still repairing.
    let response = until("a leader", WAIT_MAX, async || {
        let response = node.client.response_to(&Command::get_key("rows", "k")).await;
        if response.status == 503 { Err(response.text()) } else { Ok(response) }
    })
    .await;
    assert_eq!(response.triple().value, VALUE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_repairs_a_flipped_row_from_its_snapshot_and_stops_at_the_third() {
    let (cluster, _readers) =
        with_value(Options::default().nodes(1).set("storage.scrub_window", "2s")).await;
    let node = cluster.node(0);
    purge_logs(&cluster).await;
    node.terminate();
    node.start_ready(WAIT_MAX).await;
    let data = node.state(1).join("data.mdb");

    for repairs in 1..=2 {
        flip_value(&data);
        until("a repair", WAIT_MAX, async || {
            let logged = node.log().matches("repaired damage to the state").count();
            (logged == repairs).then_some(()).ok_or(node.log())
        })
        .await;
        wait_repaired(node, "the state of group 1").await;
    }
    assert_eq!(scrape(node).await.value(r#"rdb_storage_repairs{phase="finished"}"#), 2.0);
    let status = cluster.shell("rdbctl status");
    assert_eq!((status.out + &status.err).matches("has repaired damage").count(), 2);

    flip_value(&data);
    let status = until("an exit", WAIT_MAX, async || node.ended().ok_or(node.log())).await;
    assert_eq!(status.code(), Some(20));
    assert!(node.log().contains("third damage within 24 hours"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_or_a_backup_that_meets_a_flipped_row_starts_its_repair() {
    for command in ["rdbctl snapshot --for 5s", "rdbctl backup rows.backup"] {
        let (cluster, _readers) = with_value(Options::default().nodes(1)).await;
        let node = cluster.node(0);
        purge_logs(&cluster).await;
        // A snapshot needs a new entry. After the flip, this write would notice it first.
        node.client.ok(&Command::put_key("rows", "other", "v")).await;
        flip_value(&node.state(1).join("data.mdb"));

        let _interrupted_or_not = cluster.shell(command);

        wait_repaired(node, "the state of group 1").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn meta_pages_that_are_zeroed_under_a_running_node_are_repaired() {
    let (cluster, _readers) = with_value(Options::default().nodes(1)).await;
    let node = cluster.node(0);
    purge_logs(&cluster).await;
    let data = fs::File::options().write(true).open(node.state(1).join("data.mdb")).unwrap();
    data.write_all_at(&[0; 8 << 10], 0).unwrap();

    let _interrupted = node.send(&Command::get_key("rows", "k")).await;

    wait_repaired(node, "the state of group 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_verifies_its_state_and_its_snapshot_when_a_follower_rejects_them() {
    for (is_row_damaged, part) in [(false, "a snapshot"), (true, "the state")] {
        let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
        let behind = cluster.node(2);
        behind.terminate();
        cluster.rdbctl_eventually("put rows other v").await;
        for node in cluster.running() {
            until("a purged log", WAIT_MAX, async || {
                node.client.request("POST", "/v1/snapshots", "").await.unwrap();
                has_purged_puts(&cluster, node)
            })
            .await;
        }

        let leader = cluster.leader(1).await;
        for snapshot in leader.snapshots(1) {
            flip(&snapshot, fs::metadata(&snapshot).unwrap().len() / 2);
        }
        if is_row_damaged {
            flip_value(&leader.state(1).join("data.mdb"));
        }
        behind.start();

        wait_repaired(leader, &format!("{part} of group 1")).await;
        cluster.wait_caught_up(WAIT_MAX).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_source_of_a_repair_verifies_its_state_when_its_copy_is_rejected() {
    let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
    purge_logs(&cluster).await;
    let [repairing, source, down] = [0, 1, 2].map(|index| cluster.node(index));
    down.terminate();
    repairing.terminate();
    lose_state(repairing, 1);
    flip_value(&source.state(1).join("data.mdb"));

    repairing.start();

    wait_repaired(source, "the state of group 1").await;
    wait_repaired(repairing, "the state of group 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_snapshot_is_replaced_without_a_restart() {
    let (cluster, _readers) =
        with_value(Options::default().nodes(1).set("storage.scrub_window", "2s")).await;
    let node = cluster.node(0);
    purge_logs(&cluster).await;
    let snapshot = node.snapshots(1).remove(0);
    flip(&snapshot, fs::metadata(&snapshot).unwrap().len() / 2);

    wait_repaired(node, "a snapshot of group 1").await;
    until("a new snapshot", WAIT_MAX, async || {
        let verified = cluster.shell(&format!("rdb inspect {} verify", node.data.display()));
        (verified.code == Some(0) && !node.snapshots(1).is_empty()).then_some(()).ok_or(node.log())
    })
    .await;
    assert!(!node.log().contains("restarting"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_without_a_second_copy_stops_and_keeps_its_damaged_state() {
    let (cluster, _readers) = with_value(Options::default().nodes(1)).await;
    let node = cluster.node(0);
    purge_logs(&cluster).await;
    node.terminate();
    lose_state(node, 1);
    let damaged = fs::read(node.state(1).join("data.mdb")).unwrap();

    let ended = node.run_to_end(&[], WAIT_MAX).await;

    assert_eq!(ended.code, Some(20), "{}", ended.output);
    assert!(ended.output.contains("restore a backup"), "{}", ended.output);
    assert!(fs::read(node.state(1).join("data.mdb")).unwrap() == damaged);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_nodes_get_their_states_from_the_last_good_copy() {
    let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
    purge_logs(&cluster).await;
    let [first, second, sound] = [0, 1, 2].map(|index| cluster.node(index));
    cluster.nodes.iter().for_each(Node::kill);
    for (node, gid) in [(first, 0), (first, 1), (second, 1)] {
        lose_state(node, gid);
    }

    first.start();
    second.start();
    second.wait_reason(&["waiting for a copy of the state of group 1"], WAIT_MAX).await;
    sound.start();

    wait_repaired(first, "the state of group 0").await;
    for node in [first, second] {
        wait_repaired(node, "the state of group 1").await;
        assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_nodes_with_damaged_logs_keep_their_data_until_one_log_is_back() {
    let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
    let [first, second] = [0, 1].map(|index| cluster.node(index));
    let log = |node: &Node| node.replication().join("data.mdb");
    first.terminate();
    second.terminate();
    let sound_log = fs::read(log(second)).unwrap();
    for node in [first, second] {
        flip_value(&log(node));
        node.start();
    }

    for node in [first, second] {
        node.wait_reason(&["its log is damaged; it keeps its data"], WAIT_MAX).await;
        assert!(!positions(&node.state(1).join("data.mdb"), VALUE).is_empty());
    }

    second.terminate();
    fs::write(log(second), sound_log).unwrap();
    second.start();
    wait_repaired(first, "the log").await;
    assert_ne!(first.wait_id(WAIT_MAX).await, first.node_id);
    assert_eq!(second.wait_id(WAIT_MAX).await, second.node_id);
}
