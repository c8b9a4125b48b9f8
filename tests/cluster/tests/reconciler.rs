//! Tests that a leader proposes each of its background steps only once.

use std::time::Duration;

use tests::deadline::until;
use tests::{Cluster, Command, Options};

/// Longer than it takes for entries to become visible when no client reads them.
const SETTLE_TIME: Duration = Duration::from_millis(1500);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Allows for the group's fence, its sweep, and the entries of a new leader. A leader that repeats
/// a proposal until its state shows the result exceeds this.
const ENTRIES_MAX: u64 = 8;

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_collection_costs_a_few_entries() {
    let entries = entries_of(2, async |cluster| {
        cluster.node(0).client.ok(&Command::drop_collection("rows")).await;
    })
    .await;
    assert!(entries <= ENTRIES_MAX, "{entries} entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_that_is_searched_by_value_costs_a_few_entries() {
    let entries = entries_of(1, async |cluster| {
        for node in &cluster.nodes {
            node.client.ok(&Command::find("rows", "value")).await;
        }
    })
    .await;
    assert!(entries <= ENTRIES_MAX, "{entries} entries");
}

/// Returns how many entries the only data group commits for `work` on a collection with one row.
/// Waits for at least `entries_min`.
async fn entries_of(entries_min: u64, work: impl AsyncFnOnce(&Cluster)) -> u64 {
    let cluster = Cluster::start_with(Options::default().groups(1)).await;
    let client = &cluster.leader(1).await.client;
    client.ok(&Command::put_key("rows", "key", "value")).await;
    let committed = async || client.status().await.unwrap().group(1).unwrap().committed;
    let before = committed().await;
    work(&cluster).await;
    tokio::time::sleep(SETTLE_TIME).await;
    until("the entries of the work", WAIT_MAX, async || {
        let entries = committed().await - before;
        if entries >= entries_min { Ok(entries) } else { Err(format!("{entries} entries")) }
    })
    .await
}
