//! Tests that a failed write, or a read that does not reach the disk, never counts as damage.

use nix::errno::Errno;
use tests::deadline::until;
use tests::failing_io::FailingIo;
use tests::{Cluster, Command, Node, Options};

use super::{VALUE, WAIT_MAX, purge_logs, with_value};

const LOG: &str = "replication/data.mdb";
const JOURNAL: &str = "replication/journal";
const META_STATE: &str = "state/0/data.mdb";
const STATE: &str = "state/1/data.mdb";
const SNAPSHOT: &str = "state/1/state_";

/// Runs `cause`, and waits until the node has logged `words` once more than before.
async fn wait_logged(node: &Node, words: &str, cause: impl FnOnce()) {
    let count = || node.log().matches(words).count();
    let before = count();
    cause();
    until(words, WAIT_MAX, async || (count() > before).then_some(()).ok_or(node.log())).await;
}

/// Checks that the node serves its data under its old id, and has never recorded damage.
async fn assert_intact(node: &Node) {
    node.wait_ready(WAIT_MAX).await;
    let response = until("a leader", WAIT_MAX, async || {
        let response = node.client.response_to(&Command::get_key("rows", "k")).await;
        if response.status == 503 { Err(response.text()) } else { Ok(response) }
    })
    .await;

    assert_eq!(response.triple().value, VALUE);
    assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
    assert!(!node.data.join("repairs").exists(), "{}", node.log());
    assert!(!node.log().contains("invalid snapshot"), "{}", node.log());
}

/// Makes the log and both states commit, until the failing write has happened.
async fn commit_until_it_fails(cluster: &Cluster, failing: &FailingIo) {
    let large = "x".repeat(300_000);
    until("a write of a meta page", WAIT_MAX, async || {
        let collection = format!("large-{}", rand::random::<u32>());
        let _may_fail = cluster.node(0).send(&Command::put_key(&collection, "k", &large)).await;
        if !failing.has_failed_meta_write() {
            let _may_fail = cluster.shell("timeout 3 rdbctl snapshot");
        }
        failing.has_failed_meta_write().then_some(()).ok_or_else(String::new)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_continues_after_a_failed_write_of_any_meta_page() {
    let (cluster, _readers) = with_value(Options::default().nodes(1)).await;
    let node = cluster.node(0);
    let failing = FailingIo::compile();
    node.terminate();
    failing.start(node);

    for file in [LOG, META_STATE, STATE] {
        assert_intact(node).await;
        failing.fail_meta_write(file, Errno::EIO);
        commit_until_it_fails(&cluster, &failing).await;

        // If a reader is the first to report the failure, the node restarts by itself.
        let completed = || node.log().lines().any(|line| is_completion(line, file));
        until("the completion of the commit", WAIT_MAX, async || {
            if let Some(status) = node.ended() {
                assert_eq!(status.code(), Some(20), "{}", node.log());
                failing.start(node);
            }
            completed().then_some(()).ok_or(node.log())
        })
        .await;
    }
    assert_intact(node).await;
}

fn is_completion(line: &str, file: &str) -> bool {
    line.contains("completed the last commit") && line.contains(file)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarts_by_itself_after_a_full_disk_at_any_meta_page() {
    let (cluster, _readers) = with_value(Options::default().nodes(1)).await;
    let node = cluster.node(0);
    let failing = FailingIo::compile();
    node.terminate();
    failing.start(node);

    for file in [LOG, META_STATE, STATE] {
        assert_intact(node).await;
        failing.fail_meta_write(file, Errno::ENOSPC);
        commit_until_it_fails(&cluster, &failing).await;

        let completed = || node.log().lines().any(|line| is_completion(line, file));
        until("a restart", WAIT_MAX, async || completed().then_some(()).ok_or(node.log())).await;
    }
    assert_intact(node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_waits_out_a_transport_error_at_any_file() {
    let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
    purge_logs(&cluster).await;
    let node = cluster.node(0);
    let failing = FailingIo::compile();

    let errors = [Errno::ENOLINK, Errno::ETIMEDOUT].into_iter().cycle();
    let all_files = node.data.display().to_string();
    let files = [LOG, JOURNAL, STATE, "state/1/marker", SNAPSHOT, &all_files];
    for (file, error) in files.into_iter().zip(errors) {
        node.kill();
        node.forget_last_check();
        failing.fail_reads(file, error);
        wait_logged(node, "the disk is unreachable", || failing.start(node)).await;

        failing.heal_reads();
        assert_intact(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrubber_waits_out_a_transport_error_at_any_file() {
    let options = Options::default().nodes(1).set("storage.scrub_window", "2s");
    let (cluster, _readers) = with_value(options).await;
    purge_logs(&cluster).await;
    let node = cluster.node(0);
    let failing = FailingIo::compile();
    node.terminate();
    failing.start(node);
    node.wait_ready(WAIT_MAX).await;

    for file in [LOG, JOURNAL, STATE, SNAPSHOT] {
        let fail = || failing.fail_reads(file, Errno::ENOLINK);
        wait_logged(node, "the scrubber cannot reach the disk", fail).await;
        node.client.ok(&Command::put_key("rows", "hot", file)).await;

        wait_logged(node, "scrub pass finished", || failing.heal_reads()).await;
    }

    assert_intact(node).await;
    assert!(!node.log().contains("restarting"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_keeps_its_data_if_its_log_was_unreadable_for_one_start() {
    let (cluster, _readers) = with_value(Options::default().nodes(3)).await;
    let node = cluster.node(0);
    let failing = FailingIo::compile();
    node.kill();

    // This code is also that of a bad sector.
    failing.fail_reads(LOG, Errno::EIO);
    wait_logged(node, "restarting to recover", || failing.start_one_process(node)).await;

    node.wait_ready(WAIT_MAX).await;
    assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
}
