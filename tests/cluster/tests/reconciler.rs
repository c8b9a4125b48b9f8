//! Tests that a leader proposes each of its background steps only once.

use std::time::Duration;

use tests::{Cluster, Command, Options};

/// Longer than it takes for entries to become visible when no client reads them.
const SETTLE_TIME: Duration = Duration::from_millis(1500);

/// Allows for the group's fence, its sweep, and the entries of a new leader. A leader that repeats
/// a proposal until its state shows the result exceeds this.
const ENTRIES_MAX: u64 = 8;

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_collection_costs_a_few_entries() {
    let entries = entries_of(async |cluster| {
        cluster.node(0).client.ok(&Command::drop_collection("rows")).await;
    })
    .await;
    assert!((2..=ENTRIES_MAX).contains(&entries), "{entries} entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_that_is_searched_by_value_costs_a_few_entries() {
    let entries = entries_of(async |cluster| {
        for node in &cluster.nodes {
            node.client.ok(&Command::find("rows", "value")).await;
        }
    })
    .await;
    assert!((1..=ENTRIES_MAX).contains(&entries), "{entries} entries");
}

/// Returns how many entries the only data group commits for `work` on a collection with one row.
async fn entries_of(work: impl AsyncFnOnce(&Cluster)) -> u64 {
    let cluster = Cluster::start_with(Options::default().groups(1)).await;
    let client = &cluster.leader(1).await.client;
    client.ok(&Command::put_key("rows", "key", "value")).await;
    let committed = async || client.status().await.unwrap().group(1).unwrap().committed;
    let before = committed().await;
    work(&cluster).await;
    tokio::time::sleep(SETTLE_TIME).await;
    committed().await - before
}
