//! Tests that watches deliver every change exactly once while the cluster changes.

use std::collections::BTreeMap;

use api::cluster::Map;
use client::Client;
use client::collections::{History, Layout};
use client::watch::{Options, Watch};
use futures::{StreamExt, TryStreamExt};
use tests::Cluster;
use tokio::time::timeout;

use super::WAIT_MAX;

/// The versions of each key's changes, in order.
type Changes = BTreeMap<String, Vec<u64>>;

const COLLECTIONS: [(&str, Layout); 2] = [("ordered", Layout::Ordered), ("hashed", Layout::Hashed)];

/// Writes eight keys twice. A write is repeated under its idempotency key until it succeeds.
async fn write(client: &Client, collection: &str, round: usize) -> Changes {
    let mut changes = Changes::new();
    for n in 0..16 {
        let once = client.with_idempotency_key(&format!("{collection}-{round}-{n}"));
        let key = format!("k{}", n % 8);
        let written = tests::deadline::until("a write", WAIT_MAX, async || {
            once.kv(collection).put(&key, "v").await.map_err(|error| error.to_string())
        });
        let version = written.await.version;
        changes.entry(key).or_default().push(version);
    }
    changes
}

async fn read(watch: &mut Watch, layout: Layout) -> Changes {
    let mut rows = Vec::new();
    while rows.len() < 16 {
        let batch = watch.try_next().await.unwrap().unwrap();
        rows.extend(batch.events.into_iter().map(|event| event.row));
    }
    assert!(layout == Layout::Hashed || rows.is_sorted_by_key(|row| row.version), "{rows:?}");
    let mut changes = Changes::new();
    for row in rows {
        changes.entry(String::from_utf8(row.key.into()).unwrap()).or_default().push(row.version);
    }
    changes
}

async fn check_round(client: &Client, watches: &mut [Watch], round: usize) {
    for ((name, layout), watch) in COLLECTIONS.into_iter().zip(watches) {
        let written = write(client, name, round).await;
        let seen = timeout(WAIT_MAX, read(watch, layout)).await;
        assert_eq!(seen, Ok(written), "{name} in round {round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_see_every_change_once_across_a_shard_move_and_killed_nodes() {
    let cluster = Cluster::start().await;
    let (client, mut watches) = (cluster.library(), Vec::new());
    for (name, layout) in COLLECTIONS {
        client.create_collection_with(name, layout, Some(History::kept())).await.unwrap();
        watches.push(client.watch(name, Options::default()).await.unwrap());
    }
    check_round(&client, &mut watches, 0).await;

    let keys = [("ordered", ""), ("hashed", "k0"), ("hashed", "k1")];
    for (round, (collection, key)) in (1..).zip(keys) {
        let shard = api::shard::for_key(collection, key.as_bytes()).0;
        let map: Map = client.map(None).await.unwrap();
        let to = 3 - map.shards[usize::from(shard)].unwrap();
        let command = format!("rdbctl shard move {shard} --to {to}");
        let (moved, ()) =
            tokio::join!(cluster.shell_beside(&command), check_round(&client, &mut watches, round));
        moved.ok();
    }

    // Killing each node in turn kills every leader, and the node of each watch.
    for index in 0..3 {
        cluster.node(index).kill();
        check_round(&client, &mut watches, 4 + index).await;
        cluster.node(index).start_ready(WAIT_MAX).await;
    }

    for ((name, _), mut watch) in COLLECTIONS.into_iter().zip(watches) {
        client.drop_collection(name).await.unwrap();
        let end = timeout(WAIT_MAX, async {
            loop {
                match watch.next().await.unwrap() {
                    Ok(batch) => assert_eq!(batch.events, []),
                    Err(error) => return error,
                }
            }
        });
        assert_eq!(end.await.unwrap().code(), Some("dropped"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_above_the_current_revision_fails_in_rest_the_library_and_rdbctl() {
    let (cluster, client) = super::one_node().await;
    client.create_collection_with("c", Layout::Ordered, None).await.unwrap();
    let future = client.kv("c").put("k", "v").await.unwrap().version + 1;
    let watch = || client.watch("c", Options::default().after(future));
    assert_eq!(watch().await.unwrap_err().code(), Some("future_revision"));
    let response = cluster.node(0).client.page(&format!("/v1/watch/c?cursor={future}")).await;
    assert_eq!(response.unwrap().status, 400);
    cluster.shell(&format!("rdbctl watch c --cursor {future}")).fails(2, "in the future");
    client.kv("c").put("k", "v").await.unwrap();
    assert_eq!(
        watch().await.unwrap().try_next().await.unwrap().unwrap().cursor,
        future.to_string()
    );
}
