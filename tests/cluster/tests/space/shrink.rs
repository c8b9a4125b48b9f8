//! Tests that the free pages of state files are reused, or returned while the cluster serves.

use std::cell::Cell;
use std::fs;
use std::process::Stdio;

use tests::deadline::until;
use tests::{Cluster, Command, Node, binary};

use super::{WAIT_MAX, long_values, write_eventually};

fn file_mib(node: &Node) -> u64 {
    fs::metadata(node.state(1).join("data.mdb")).unwrap().len() >> 20
}

/// Returns the timestamps of the log lines at which a node's first shrink started and ended.
fn shrink_times(node: &Node) -> Option<[String; 2]> {
    let log = node.log();
    let time = |words| log.lines().find(|line| line.contains(words))?.split(' ').next();
    Some([time("shrinking the state")?.to_owned(), time("shrank the state")?.to_owned()])
}

#[tokio::test(flavor = "multi_thread")]
async fn state_files_shrink_in_turn_and_keep_concurrent_writes() {
    let cluster = Cluster::start_with(long_values("64MiB").nodes(3)).await;
    let client = &cluster.node(0).client;
    let value = "v".repeat(1_000_000);
    for n in 0..40 {
        let collection = if n < 4 { "kept" } else { "dropped" };
        write_eventually(client, &Command::put_key(collection, &n.to_string(), &value)).await;
    }
    // Rows reach the file only with a checkpoint.
    for node in &cluster.nodes {
        until(&format!("a large state file on {}", node.name), WAIT_MAX, async || {
            let mib = file_mib(node);
            if mib > 24 { Ok(()) } else { Err(format!("{mib} MiB")) }
        })
        .await;
    }
    client.ok(&Command::drop_collection("dropped")).await;

    let appends = Cell::new(0);
    let mut times = until("a shrink on every node", WAIT_MAX, async || {
        let append = Command::append("kept", "count", "x").id(appends.get().to_string());
        write_eventually(client, &append).await;
        appends.update(|count| count + 1);
        let times: Option<Vec<_>> = cluster.nodes.iter().map(shrink_times).collect();
        times.ok_or("some have not shrunk".to_owned())
    })
    .await;
    times.sort();
    assert!(times.concat().is_sorted(), "shrinks overlapped: {times:?}");
    for node in &cluster.nodes {
        assert!(file_mib(node) < 12, "{} has {} MiB", node.name, file_mib(node));
        node.kill();
        node.start_ready(WAIT_MAX).await;
        assert_eq!(
            node.client.page("/v1/kv/kept/count").await.unwrap().text().len(),
            appends.get()
        );
        assert_eq!(node.client.page("/v1/kv/kept/3").await.unwrap().text(), value);
    }
}

/// Whether the process has one of LMDB's reader slots, which take a cache line each.
#[expect(clippy::host_endian_bytes, reason = "the lock file is shared memory")]
fn has_reader_slot(node: &Node, pid: u32) -> bool {
    let table = fs::read(node.state(1).join("lock.mdb")).unwrap();
    table.chunks_exact(64).any(|slot| slot[8..12] == pid.to_ne_bytes())
}

/// Kills `rdb inspect` while it reads the state, and returns its pid if that has left a slot.
fn kill_inspector(node: &Node) -> Option<u32> {
    let mut command = binary::command();
    command.arg("inspect").arg(&node.data).args(["verify", "--group", "1"]);
    let mut inspector = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let pid = inspector.id();
    while !has_reader_slot(node, pid) && inspector.try_wait().unwrap().is_none() {}

    inspector.kill().unwrap();
    inspector.wait().unwrap();
    has_reader_slot(node, pid).then_some(pid)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_inspector_does_not_pin_the_pages_of_a_state_that_is_never_copied() {
    let cluster = Cluster::start_with(long_values("512MiB").nodes(1)).await;
    let node = cluster.node(0);
    let value = "v".repeat(1_000_000);
    for n in 0..20 {
        write_eventually(&node.client, &Command::put_key("rows", &n.to_string(), &value)).await;
    }
    let leave_slot = async || kill_inspector(node).ok_or("it has finished".to_owned());
    let pid = until("a dead reader", WAIT_MAX, leave_slot).await;

    until("a free slot", WAIT_MAX, async || {
        write_eventually(&node.client, &Command::put_key("rows", "k", "v")).await;
        if has_reader_slot(node, pid) { Err("it is taken".to_owned()) } else { Ok(()) }
    })
    .await;
}
