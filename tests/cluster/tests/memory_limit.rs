//! Tests ranges, watches and logs that need more memory than their budgets have.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::{Client, Cluster, Node, Options, process};

const ROWS: usize = 24;
const VALUE_BYTES: usize = 256 << 10;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// All keys, in etcd's JSON.
const ALL: &str = r#"{"key":"AA==","range_end":"AA=="}"#;

/// Starts nodes with 16 MiB for responses and 4 MiB for events, of which only one has the rows.
async fn start() -> Cluster {
    let options = Options::default().nodes(3).replicas(1).groups(1).set("limits.memory", "64MiB");
    let cluster = Cluster::start_with(options).await;
    let client = &cluster.node(0).client;
    etcd(client, "range", ALL).await;
    for row in 0..ROWS {
        let path = format!("/v1/kv/etcd/{row}");
        assert_eq!(
            client.request("PUT", &path, "v".repeat(VALUE_BYTES)).await.unwrap().status,
            204
        );
    }
    cluster
}

/// Calls a method of etcd's `KV`, and returns the store's revision.
async fn etcd(client: &Client, method: &str, body: &str) -> Value {
    let path = format!("/v3/kv/{method}");
    let response = client.request("POST", &path, body.to_owned()).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.json()["header"]["revision"].clone()
}

/// A client that receives little ahead of what it reads.
fn http(cluster: &Cluster) -> reqwest::Client {
    let ca = reqwest::Certificate::from_pem(&std::fs::read(&cluster.ca).unwrap()).unwrap();
    let builder = reqwest::Client::builder().tls_certs_only([ca]).no_proxy().timeout(WAIT_MAX);
    builder.http2_initial_stream_window_size(64 << 10).build().unwrap()
}

async fn all_memory_is_released(cluster: &Cluster) {
    for client in cluster.clients() {
        until("the release of all memory", WAIT_MAX, async || {
            let page = client.page("/metrics").await.unwrap().body;
            let lines = str::from_utf8(&page).unwrap().lines();
            let used = Vec::from_iter(lines.filter(|line| line.starts_with("rdb_memory_reserved")));
            let free = used.iter().filter(|line| line.ends_with(" 0")).count();
            if free == 3 { Ok(()) } else { Err(used.join(", ")) }
        })
        .await;
    }
}

/// Reads a watch up to its first events, and returns them.
async fn first_events(watch: &mut reqwest::Response) -> Vec<Value> {
    let mut line = Vec::new();
    loop {
        let chunk = watch.chunk().await.unwrap().unwrap();
        for part in str::from_utf8(&chunk).unwrap().split_inclusive('\n') {
            line.extend_from_slice(part.as_bytes());
            if part.ends_with('\n') {
                let message: Value = serde_json::from_slice(&std::mem::take(&mut line)).unwrap();
                let events = message["events"].as_array().unwrap_or_else(|| panic!("{message}"));
                if !events.is_empty() {
                    return events.clone();
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_get_a_revision_that_exceeds_their_budgets() {
    let cluster = start().await;
    let http = http(&cluster);
    let clients = cluster.clients();
    let before = etcd(&clients[0], "txn", "{}").await;
    let open = async |client: &Client| {
        let query = format!("previous=true&format=ndjson&cursor={}", before.as_str().unwrap());
        http.get(format!("{}/v1/watch/etcd?{query}", client.base())).send().await.unwrap()
    };
    // These get the revision from their node's feed, and the later ones read it in turns.
    let mut watches = join_all(clients.iter().map(&open)).await;
    etcd(&clients[0], "deleterange", ALL).await;
    watches.extend(join_all(clients.iter().cycle().take(9).map(&open)).await);
    for events in join_all(watches.iter_mut().map(first_events)).await {
        let sizes = events.iter().map(|event| event["previous"]["value"].as_str().unwrap().len());
        assert_eq!(Vec::from_iter(sizes), [VALUE_BYTES; ROWS]);
    }
    all_memory_is_released(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_does_not_interrupt_a_large_range() {
    let cluster = start().await;
    let http = http(&cluster);
    for client in cluster.clients() {
        assert_eq!(client.page("/v1/kv/etcd/0").await.unwrap().body.len(), VALUE_BYTES);
        let request = http.post(format!("{}/v3/kv/range", client.base())).body(ALL);
        let unread = request.send().await.unwrap();
        // This empties the row `9`, which is in the last page.
        let revision = etcd(&client, "put", r#"{"key":"OQ=="}"#).await;
        etcd(&client, "compaction", &json!({"revision": revision}).to_string()).await;
        let range: Value = serde_json::from_slice(&unread.bytes().await.unwrap()).unwrap();
        assert_eq!(range["kvs"].as_array().unwrap().len(), ROWS);
        assert_eq!(range["kvs"][ROWS - 1]["key"], "OQ==");
        assert_ne!(range["kvs"][ROWS - 1]["mod_revision"], revision);
    }
    all_memory_is_released(&cluster).await;
}

/// Starts a node, and returns the most heap that it used until it had caught up.
async fn peak_bytes_while_catching_up(cluster: &Cluster, node: &Node) -> u64 {
    node.start();
    let pid = node.started().unwrap();
    let mut caught_up = std::pin::pin!(async {
        node.wait_ready(WAIT_MAX).await;
        cluster.wait_caught_up(WAIT_MAX).await;
    });

    let mut peak_bytes = 0;
    while tokio::time::timeout(Duration::from_millis(5), &mut caught_up).await.is_err() {
        peak_bytes = peak_bytes.max(process::anonymous_bytes(pid).unwrap_or_default());
    }
    peak_bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn catching_up_on_large_values_stays_within_the_limit() {
    const LIMIT_BYTES: u64 = 192 << 20;
    const LARGE_BYTES: usize = 4 << 20;
    const LARGE_ROWS: usize = 64;
    let options = Options::default().nodes(3).replicas(3).groups(1).alone();
    let options = options.set("limits.memory", &format!("{LIMIT_BYTES}B"));
    let options = options.set("limits.value_bytes_max", &format!("{LARGE_BYTES}B"));
    let cluster = Cluster::start_with(options.set("storage.snapshot_log_bytes", "1GiB")).await;
    let leader = cluster.leader(1).await;
    let follower = cluster.beside(leader);

    follower.terminate();
    for row in 0..LARGE_ROWS {
        let path = format!("/v1/kv/large/{row}");
        // With one node down, a slow sync on either of the others makes a write time out.
        until("a large write", WAIT_MAX, async || {
            let response = leader.client.request("PUT", &path, "v".repeat(LARGE_BYTES)).await;
            let response = response.map_err(|none| none.why)?;
            assert!(matches!(response.status, 204 | 503 | 504), "{response:?}");
            if response.status == 204 { Ok(()) } else { Err(response.text()) }
        })
        .await;
    }
    let from_leader = peak_bytes_while_catching_up(&cluster, follower).await;

    // It discards its state and replays the log.
    follower.kill();
    tests::marker::forge_boot(&follower.state(1).join("marker")).unwrap();
    assert!(follower.snapshots(1).is_empty(), "the follower must get the rows from the log");
    let from_own_log = peak_bytes_while_catching_up(&cluster, follower).await;

    eprintln!("{} MiB from the leader, {} MiB from its log", from_leader >> 20, from_own_log >> 20);
    assert!(from_leader.max(from_own_log) <= LIMIT_BYTES);
    tests::replicas::compare(&cluster).await;
}
