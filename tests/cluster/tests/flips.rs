//! Tests that a node without `storage.auto_repair` detects flipped bits in its files, and stops.

use std::fs;
use std::time::{Duration, Instant};

use tests::bulk::Bulk;
use tests::damage::{flip, flip_page_numbers, group_of, positions};
use tests::deadline::until;
use tests::node::LAST_CHECK_FILE;
use tests::replicas::wait_for_checkpoints;
use tests::scrape::scrape;
use tests::{Cluster, Command, Node, Options};

const READY_MAX: Duration = Duration::from_secs(30);
const EXIT_MAX: Duration = Duration::from_secs(60);
const FOUND_MAX: Duration = Duration::from_secs(30);
const BULK: Bulk = Bulk { rows: 2500, value_bytes: 400, writers: 32 };
const STORAGE_FAULT: Option<i32> = Some(20);

pub(crate) fn without_repair() -> Options {
    Options::default().set("storage.auto_repair", "false")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_damaged_page_starts_only_after_its_state_is_rebuilt() {
    let cluster = Cluster::start_with(without_repair().small_snapshots()).await;
    let marker = "a value whose page is going to be damaged ".repeat(4);
    cluster.node(0).client.ok(&Command::put_key("rows", "marked", &marker)).await;
    BULK.load(&cluster.clients()).await;
    cluster.wait_caught_up(READY_MAX).await;
    let node = cluster.holder(&[1, 2]).await;
    wait_for_checkpoints(node).await;
    let gid = group_of(node, &marker);
    let other = cluster.voters(gid).await.into_iter().find(|it| it.index != node.index).unwrap();
    until("a snapshot", READY_MAX, async || {
        if other.snapshots(gid).is_empty() { Err("none yet".to_owned()) } else { Ok(()) }
    })
    .await;
    node.terminate();
    flip_page_numbers(&node.state(gid).join("data.mdb"), &marker);
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, STORAGE_FAULT, "{}", ended.output);
    let advice = format!("rebuild-state --config <file> --group {gid}");
    assert!(ended.output.contains(&advice), "{}", ended.output);
    assert!(ended.output.contains("page "), "{}", ended.output);

    let rebuilt = node.rebuild_state(gid);
    assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    node.start_ready(READY_MAX).await;
    cluster.wait_caught_up(READY_MAX).await;
    let shown = node.client.ok(&Command::get_key("rows", "marked").stale()).await.triple();
    assert_eq!(shown.value, marker);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_flipped_under_a_running_node_is_found_within_the_window() {
    let cluster = Cluster::start_with(without_repair().set("storage.scrub_window", "2s")).await;
    let marker = "a value that nobody reads any more ".repeat(4);
    cluster.node(0).client.ok(&Command::put_key("rows", "marked", &marker)).await;
    cluster.wait_caught_up(READY_MAX).await;
    let node = cluster.holder(&[1, 2]).await;
    // Restart the node as a child of the test, so that its exit code is visible.
    node.terminate();
    node.start_ready(READY_MAX).await;
    until("a pass of the scrubber", FOUND_MAX, async || {
        let passes = scrape(node).await.value("rdb_scrub_passes_total");
        if passes >= 1.0 { Ok(()) } else { Err(format!("{passes} passes")) }
    })
    .await;
    let data = node.state(group_of(node, &marker)).join("data.mdb");
    for at in positions(&data, &marker) {
        flip(&data, at);
    }
    let status = until("the node's end", FOUND_MAX, async || {
        node.ended().ok_or_else(|| "it runs".to_owned())
    })
    .await;
    assert_eq!(status.code(), STORAGE_FAULT, "{}", node.log());
    assert!(node.log().contains("scrub state"), "{}", node.log());
    // The other nodes are unaffected.
    for other in cluster.nodes.iter().filter(|other| other.index != node.index) {
        let shown = other.client.ok(&Command::get_key("rows", "marked").stale()).await.triple();
        assert_eq!(shown.value, marker);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_after_a_clean_stop_or_a_single_kill_leaves_its_checks_to_the_scrubber() {
    let cluster = Cluster::start_with(without_repair().nodes(3)).await;
    let node = cluster.node(2);
    node.client.ok(&Command::put_key("rows", "kept", "value")).await;
    let starts_with = async |line: &str, environment: &str| {
        let before = node.log().matches(line).count();
        node.start_through(&["env".to_owned(), environment.to_owned()]);
        node.wait_ready(READY_MAX).await;
        until(line, READY_MAX, async || {
            if node.log().matches(line).count() > before { Ok(()) } else { Err(node.log()) }
        })
        .await;
        assert_eq!(
            node.client.ok(&Command::get_key("rows", "kept").stale()).await.triple().value,
            "value"
        );
    };

    node.terminate();
    starts_with("the last stop was clean", "RDB_STORAGE_ALWAYS_VERIFY=false").await;
    wait_for_recorded_check(node).await;
    for _ in 0..2 {
        node.kill();
        starts_with("the last process was killed", "RDB_STORAGE_ALWAYS_VERIFY=false").await;
        wait_for_recorded_check(node).await;
        let passes = scrape(node).await.value("rdb_scrub_passes_total");
        assert!(passes >= 1.0, "a check is recorded before the first pass has ended");
    }

    // So a second crash during that pass leaves no record.
    node.kill();
    node.forget_last_check();
    starts_with("no finished check is recorded", "RDB_STORAGE_ALWAYS_VERIFY=false").await;

    wait_for_recorded_check(node).await;
    node.kill();
    fs::write(node.data.join("faulted"), "").unwrap();
    starts_with("the last process had a fault", "RDB_STORAGE_ALWAYS_VERIFY=false").await;

    node.terminate();
    starts_with("storage.always_verify is set", "RDB_STORAGE_ALWAYS_VERIFY=true").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_repaired_soon_after_a_kill() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let marker = "a value that nobody reads any more ".repeat(4);
    let node = cluster.node(2);
    node.client.ok(&Command::put_key("rows", "marked", &marker)).await;
    cluster.wait_caught_up(READY_MAX).await;
    wait_for_checkpoints(node).await;
    let data = node.state(group_of(node, &marker)).join("data.mdb");
    wait_for_recorded_check(node).await;

    node.kill();
    for at in positions(&data, &marker) {
        flip(&data, at);
    }
    node.start();

    // A pass at the usual pace would take hours.
    until("the repair", FOUND_MAX, async || {
        if node.log().contains("repaired damage to the state") { Ok(()) } else { Err(node.log()) }
    })
    .await;
    assert!(node.log().contains("the last process was killed"), "{}", node.log());
    node.wait_ready(READY_MAX).await;
    let shown = node.client.ok(&Command::get_key("rows", "marked")).await.triple();
    assert_eq!(shown.value, marker);
}

/// Waits until the node has recorded a check of all its states.
async fn wait_for_recorded_check(node: &Node) {
    let groups = node.status().await.unwrap().groups.len();
    until("the record of a check", READY_MAX, async || {
        let record = fs::read_to_string(node.data.join(LAST_CHECK_FILE)).unwrap_or_default();
        if record.matches("/marker").count() == groups { Ok(()) } else { Err(record) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_empty_shards_scrubs_at_most_five_times_in_a_window() {
    let started = Instant::now();
    let cluster =
        Cluster::start_with(without_repair().nodes(1).set("storage.scrub_window", "10s")).await;
    let passes = until("four passes", FOUND_MAX, async || {
        let passes = scrape(cluster.node(0)).await.value("rdb_scrub_passes_total");
        if passes >= 4.0 { Ok(passes) } else { Err(format!("{passes} passes")) }
    })
    .await;
    let seconds = started.elapsed().as_secs_f64();
    assert!(passes <= 1.0 + seconds / 2.0, "{passes} passes in {seconds} s");
}
