//! Tests conditional puts as a versioned store and as locks, for the cases in `tests/course.txt`.

use std::cell::Cell;
use std::fs;
use std::io::Read;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use tests::{Client, Cluster, Command, Options, Response};

const CLIENTS: usize = 10;

async fn alone() -> Cluster {
    Cluster::start_with(Options::default().nodes(1)).await
}

/// The value of `k`, and its version; 0 if there is none.
async fn get(client: &Client) -> (String, u64) {
    let response = client.ok(&Command::get_key("c", "k")).await;
    (response.triple().value, response.version().unwrap_or(0))
}

/// Puts conditionally. If `is_lossy`, abandons a first attempt and retries with the same id.
async fn put(client: &Client, value: &str, version: u64, is_lossy: bool) -> Response {
    let put = Command::cas("c", "k", value, version).id(rand::random::<u128>().to_string());
    if is_lossy {
        let timeout = Duration::from_micros(rand::random_range(0..2_000));
        let _lost = tokio::time::timeout(timeout, client.send(&put)).await;
    }
    client.response_to(&put).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reliable_put() {
    let cluster = alone().await;
    let client = &cluster.node(0).client;
    assert_eq!(put(client, "a", 1, false).await.status, 409);
    let version = put(client, "a", 0, false).await.version().unwrap();
    assert_eq!(put(client, "b", 0, false).await.status, 409);
    assert_eq!(get(client).await, ("a".to_owned(), version));
    assert_eq!(put(client, "b", version, false).await.status, 200);
}

/// Clients race to increment a row, which must end up as the number of successful puts.
async fn count(is_lossy: bool) {
    let cluster = alone().await;
    let (client, done) = (&cluster.node(0).client, Cell::new(0));
    let race = async |_| {
        for _ in 0..30 {
            let (value, version) = get(client).await;
            let next = (value.parse().unwrap_or(0) + 1).to_string();
            let status = put(client, &next, version, is_lossy).await.status;
            assert!(matches!(status, 200 | 409), "{status}");
            done.update(|it| it + usize::from(status == 200));
        }
    };
    join_all((0..CLIENTS).map(race)).await;
    assert_eq!(get(client).await.0, done.get().to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn put_concurrent_reliable() {
    count(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreliable_net() {
    count(true).await;
}

/// The cluster keeps only one dedup record per client. A backup shows their size.
#[tokio::test(flavor = "multi_thread")]
async fn mem_put_many_clients_reliable() {
    const MANY: usize = 5_000;
    let cluster = alone().await;
    let client = &cluster.node(0).client;
    let put =
        async |n: usize| drop(client.ok(&Command::put_key("c", "k", "v").id(n.to_string())).await);
    stream::iter(0..MANY).for_each_concurrent(64, put).await;
    let saved: serde_json::Value = cluster.shell("rdbctl backup ./file -o json").json();
    assert_eq!(saved["backup"]["requests"], MANY);
    let (file, mut bytes) = (fs::File::open(cluster.root().join("file")).unwrap(), Vec::new());
    flate2::read::GzDecoder::new(file).read_to_end(&mut bytes).unwrap();
    assert!(bytes.len() <= 200 * MANY, "{}", bytes.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_holds_for_one_and_many_clients() {
    let cluster = alone().await;
    let (client, is_held) = (&cluster.node(0).client, Cell::new(false));
    for (clients, is_lossy) in [(1, false), (CLIENTS, false), (1, true), (CLIENTS, true)] {
        let lock = async |me: usize| {
            let mut turns = 0;
            while turns < 3 {
                let (holder, version) = get(client).await;
                if holder.starts_with("client") {
                    continue;
                }
                let taken = put(client, &format!("client {me}"), version, is_lossy).await;
                if taken.status == 200 {
                    assert!(!is_held.replace(true), "two hold the lock");
                    assert_eq!(get(client).await.0, format!("client {me}"));
                    is_held.set(false);
                    let freed = put(client, "free", taken.version().unwrap(), is_lossy).await;
                    assert_eq!(freed.status, 200);
                    turns += 1;
                }
            }
        };
        join_all((0..clients).map(lock)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_comes_back_with_another_layout_repeats_no_version() {
    use client::collections::Layout::{Hashed, Ordered};

    let cluster = Cluster::start_with(Options::default().nodes(3).groups(2)).await;
    let client = cluster.library();
    let mut highest = 0;
    for layout in [Ordered, Hashed, Ordered, Hashed] {
        client.create_collection_with("c", layout, None).await.unwrap();
        let before = highest;
        for key in ["a", "b", "c", "d", "e", "f"].repeat(3) {
            let version = client.kv("c").put(key, "v").await.unwrap().version;
            assert!(version > before, "{key} has {version} after {before}, as {layout:?}");
            highest = highest.max(version);
        }
        client.drop_collection("c").await.unwrap();
    }
}
