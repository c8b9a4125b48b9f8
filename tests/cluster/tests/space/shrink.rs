//! Tests that state files which are mostly free shrink while the cluster serves.

use std::cell::Cell;
use std::fs;

use tests::deadline::until;
use tests::{Cluster, Command, Node};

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
