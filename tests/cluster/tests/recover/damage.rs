//! Tests that `rdb recover` saves what damaged survivors still have, and reports what they lost.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tests::damage::{flip, flip_page_numbers, positions};
use tests::deadline::until;
use tests::node::copy_directory;
use tests::{Cluster, Command, Node, Options};

use super::{SUMS, recovered};
use crate::backup::coordination::ok;

const WAIT_MAX: Duration = Duration::from_secs(90);
const ROWS: usize = 20;
const FIRST: &str = "cluster/rdb_replica_0";
const ALL: &str = "cluster/rdb_replica_?";

fn value(number: usize) -> String {
    format!("the value of row {number:03}")
}

fn shard(number: usize) -> u16 {
    api::shard::for_key("rows", format!("k{number}").as_bytes()).0
}

fn state_file(node: &Node, gid: u32) -> PathBuf {
    node.state(gid).join("data.mdb")
}

fn flip_all(file: &Path, words: &str) {
    let found = positions(file, words);
    assert!(!found.is_empty(), "{} lacks {words}", file.display());
    found.into_iter().for_each(|at| flip(file, at));
}

fn remove_snapshots(node: &Node, gid: u32) {
    node.snapshots(gid).iter().for_each(|file| fs::remove_file(file).unwrap());
}

/// A cluster with one data group, which has [`ROWS`] rows.
async fn with_rows(nodes: usize) -> Cluster {
    let options = Options::default().nodes(nodes).groups(1).set("storage.log_keep_entries", "0");
    let cluster = Cluster::start_with(options).await;
    for number in 0..ROWS {
        let put = Command::put_key("rows", &format!("k{number}"), &value(number));
        cluster.node(0).client.ok(&put).await;
    }
    cluster.wait_caught_up(WAIT_MAX).await;
    cluster
}

/// Makes the running nodes take snapshots, and purge their logs up to them.
async fn purge_logs(cluster: &Cluster) {
    for node in cluster.running() {
        until("purged logs", WAIT_MAX, async || {
            node.client.request("POST", "/v1/snapshots", "").await.unwrap();
            let inspect = format!("rdb inspect {} log --group", node.data.display());
            let entries = cluster.shell(&format!("{inspect} 0 && {inspect} 1")).ok();
            (!entries.contains("put") && !entries.contains("rows")).then_some(()).ok_or(entries)
        })
        .await;
    }
}

/// Appends to the first rows, and kills the nodes before a checkpoint has the appends. Returns the
/// exported rows.
async fn crash_after_appends(cluster: &mut Cluster, rows: usize) -> String {
    for node in &cluster.nodes {
        node.terminate();
    }
    let read = |node| fs::read(state_file(node, 1)).unwrap();
    let checkpoints: Vec<_> = cluster.nodes.iter().map(read).collect();
    cluster.nodes.iter().for_each(Node::start);
    for node in &cluster.nodes {
        node.wait_ready(WAIT_MAX).await;
    }

    for number in 0..rows {
        let append =
            Command::append("rows", &format!("k{number}"), &format!(", append {number:03}"));
        cluster.node(0).client.ok(&append).await;
    }
    cluster.wait_caught_up(WAIT_MAX).await;
    let exported = export(cluster);
    cluster.kill_all();
    for (node, checkpoint) in cluster.nodes.iter().zip(checkpoints) {
        fs::write(state_file(node, 1), checkpoint).unwrap();
    }
    exported
}

fn export(cluster: &Cluster) -> String {
    cluster.shell("rdbctl export").ok()
}

/// Asserts that a recovery reports no loss.
fn expect_complete(old: &Cluster, directories: &str) {
    let report = old.shell(&format!("rdb recover {directories} --dry-run")).ok();
    assert!(report.contains("All shards survived"), "{report}");
}

/// Asserts that a dry run fails in both formats, and returns the losses that it reports.
fn losses(old: &Cluster, directories: &str) -> Value {
    let dry_run = format!("rdb recover {directories} --dry-run");
    let text = old.shell(&dry_run);
    assert!(!text.out.contains("All shards survived"), "{text:?}");
    text.fails(22, "incomplete");

    let output = old.shell(&format!("{dry_run} -o json"));
    let report: Value = serde_json::from_str(&output.out).unwrap();
    output.fails(22, "incomplete");
    report["losses"].clone()
}

/// Restores the incomplete backup of a recovery, and asserts that the new state is consistent.
async fn accept_losses(old: Cluster, directories: &str) -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("saved");
    let before = old.shell(SUMS).ok();
    let recover = format!("rdb recover {directories} --only-file --yes --file {}", file.display());
    old.shell(&recover).fails(22, "to accept the losses");
    assert_eq!(old.shell(SUMS).ok(), before);
    drop(old);

    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    new.node(0).terminate();
    new.shell(&format!("rdb inspect {FIRST} verify")).ok();
    new.node(0).start_ready(WAIT_MAX).await;
    new
}

fn without(exported: &str, words: &str) -> String {
    exported.split_inclusive('\n').filter(|line| !line.contains(words)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_states_are_rebuilt_from_their_snapshots_and_logs() {
    let mut old = with_rows(1).await;
    purge_logs(&old).await;
    let rows = crash_after_appends(&mut old, 3).await;
    let node = old.node(0);
    // A state that was set aside is no source, although it is intact.
    fs::create_dir(node.data.join("diverged")).unwrap();
    copy_directory(&node.state(1), &node.data.join("diverged/2-1")).unwrap();
    flip_all(&state_file(node, 1), &value(1));
    flip_all(&state_file(node, 0), "rows");
    flip(&node.state(0).join("marker"), 20);

    expect_complete(&old, FIRST);
    assert_eq!(export(&recovered(old, FIRST).await), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn complete_logs_rebuild_states_whose_pages_are_unreadable_or_gone() {
    let mut old = with_rows(1).await;
    let rows = export(&old);
    old.kill_all();
    let node = old.node(0);
    fs::remove_dir_all(node.state(0)).unwrap();
    fs::write(state_file(node, 1), vec![0xab; 16 << 10]).unwrap();
    remove_snapshots(node, 1);

    assert_eq!(export(&recovered(old, FIRST).await), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn survivors_with_different_bad_rows_and_no_snapshots_lose_nothing() {
    let mut old = with_rows(3).await;
    purge_logs(&old).await;
    let rows = crash_after_appends(&mut old, ROWS).await;
    for (number, node) in old.nodes.iter().enumerate() {
        remove_snapshots(node, 1);
        flip_all(&state_file(node, 1), &value(number));
    }
    flip_page_numbers(&state_file(old.node(0), 1), &value(10));

    expect_complete(&old, ALL);
    assert_eq!(export(&recovered(old, ALL).await), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_is_damaged_everywhere_is_listed_and_gets_no_appends() {
    let mut old = with_rows(1).await;
    ok(&old, "PUT", "/v1/collections/jobs", r#"{"layout": "ordered"}"#).await;
    let lease = ok(&old, "POST", "/v1/leases/jobs?ttl_ms=3600000", "").await.json();
    let lease = format!("lease={}", lease["lease"].as_str().unwrap());
    for (key, lifetime) in [("a", lease.as_str()), ("b", "ttl_ms=3600000")] {
        ok(&old, "PUT", &format!("/v1/kv/jobs/{key}?{lifetime}"), &value(1)).await;
        ok(&old, "PUT", &format!("/v1/kv/jobs/{key}-kept?{lifetime}"), "v").await;
    }
    purge_logs(&old).await;
    crash_after_appends(&mut old, 3).await;
    remove_snapshots(old.node(0), 1);
    flip_all(&state_file(old.node(0), 1), &value(1));

    let losses = losses(&old, FIRST);
    let losses = losses.as_array().unwrap();
    assert_eq!((losses.len(), &losses[0]["kind"]), (3, &json!("partial_shards")), "{losses:?}");
    let row = json!({
        "kind": "rows", "shard": shard(1), "collection": "rows", "count": 1, "keys": ["k1"],
    });
    assert!(losses.contains(&row), "{losses:?}");
    assert!(losses.iter().any(|loss| loss["keys"] == json!(["a", "b"])), "{losses:?}");

    let new = accept_losses(old, FIRST).await;
    let rows = new.shell("rdbctl export rows").ok();
    assert_eq!(rows.lines().count(), ROWS - 1, "{rows}");
    assert_eq!(rows.matches("append").count(), 2, "{rows}");
    assert_eq!(new.shell("rdbctl export jobs").ok().matches("-kept").count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_is_reported_only_if_its_shard_has_changed_since() {
    let mut old = with_rows(3).await;
    old.node(2).terminate();
    old.rdbctl_eventually("put rows k1 'a newer value'").await;
    old.rdbctl_eventually("put rows k2 'another value'").await;
    purge_logs(&old).await;
    let rows = export(&old);
    old.node(0).terminate();
    old.kill_all();
    let both = "cluster/rdb_replica_0 cluster/rdb_replica_2";
    remove_snapshots(old.node(0), 1);

    flip_all(&state_file(old.node(0), 1), &value(3));
    expect_complete(&old, both);

    flip_all(&state_file(old.node(0), 1), "a newer value");
    let older = json!([{"kind": "older_shards", "shards": shard(1).to_string()}]);
    assert_eq!(losses(&old, both), older);
    let saved = export(&accept_losses(old, both).await);
    assert!(saved.contains(&value(1)), "{saved}");
    assert_eq!(without(&saved, &value(1)), without(&rows, "a newer value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_journal_is_read_up_to_the_damage_and_is_a_loss_without_a_quorum() {
    let mut old = with_rows(3).await;
    crash_after_appends(&mut old, 6).await;
    flip_all(&old.node(0).replication().join("journal"), "append 003");

    expect_complete(&old, ALL);
    // The damage may hide a write that only the third node has too.
    for directories in ["cluster/rdb_replica_0 cluster/rdb_replica_1", FIRST] {
        assert_eq!(losses(&old, directories)[1]["kind"], "latest_writes");
    }
    let saved = export(&accept_losses(old, FIRST).await);
    assert_eq!(saved.lines().count(), ROWS);
    assert!(!saved.contains("append 003") && !saved.contains("append 004"), "{saved}");
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_with_different_damaged_entries_complete_each_other() {
    let mut old = with_rows(3).await;
    let rows = export(&old);
    for node in &old.nodes {
        node.terminate();
    }
    old.kill_all();
    for (node, number) in [(old.node(0), 5), (old.node(1), 15)] {
        fs::remove_dir_all(node.state(1)).unwrap();
        flip_all(&node.replication().join("data.mdb"), &value(number));
    }

    let losses = losses(&old, FIRST);
    assert_eq!((&losses[0]["kind"], &losses[0]["group"]), (&json!("latest_writes"), &json!(1)));
    let both = "cluster/rdb_replica_0 cluster/rdb_replica_1";
    assert_eq!(export(&recovered(old, both).await), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_page_of_the_log_is_a_loss_only_if_it_may_have_had_needed_entries() {
    let mut old = with_rows(1).await;
    for key in ["early", "middle", "last"] {
        for _ in 0..10 {
            old.node(0).client.ok(&Command::put_key("rows", key, &key.repeat(200))).await;
        }
    }
    old.node(0).terminate();
    old.kill_all();
    let log = old.node(0).replication().join("data.mdb");

    flip_page_numbers(&log, "middlemiddle");
    expect_complete(&old, FIRST);

    // Without its meta page, a log may have gone back by a transaction.
    let file = fs::File::options().write(true).open(&log).unwrap();
    let meta_page = fs::read(&log).unwrap()[..4096].to_vec();
    file.write_all_at(&[0; 4096], 0).unwrap();
    assert_eq!(losses(&old, FIRST).as_array().unwrap().len(), 2);
    file.write_all_at(&meta_page, 0).unwrap();

    flip_page_numbers(&log, "lastlast");
    assert_eq!(losses(&old, FIRST)[0]["group"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catalogue_without_a_second_copy_saves_the_collections_that_it_can_name() {
    let mut old = with_rows(1).await;
    let rows = export(&old);
    old.node(0).client.ok(&Command::put_key("forgotten", "k", "v")).await;
    purge_logs(&old).await;
    old.node(0).terminate();
    old.kill_all();
    remove_snapshots(old.node(0), 0);
    flip_all(&state_file(old.node(0), 0), "forgotten");

    assert_eq!(losses(&old, FIRST)[1], json!({"kind": "meta_records"}));
    let report = old.shell(&format!("rdb recover {FIRST} --dry-run")).out;
    assert!(report.contains("1 rows are omitted"), "{report}");
    assert_eq!(export(&accept_losses(old, FIRST).await), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_needs_neither_the_identity_nor_the_shard_map() {
    let mut old = with_rows(1).await;
    let rows = export(&old);
    purge_logs(&old).await;
    old.node(0).terminate();
    old.kill_all();

    flip(&old.node(0).data.join("identity"), 5);
    expect_complete(&old, FIRST);

    // This is the key of shard 5, and the start of its owner.
    remove_snapshots(old.node(0), 0);
    flip_all(&state_file(old.node(0), 0), "\x05\0\x05\0\0\0\x01");
    assert_eq!(export(&accept_losses(old, FIRST).await), rows);
}
