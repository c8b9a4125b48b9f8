//! Tests that history gives way to writes in a map that is nearly full.

use tests::{Cluster, Command};

use super::{fill, long_values, random_value, write_eventually};

async fn small_map() -> Cluster {
    Cluster::start_with(long_values("2MiB").nodes(1).set("storage.map_size", "32MiB")).await
}

/// Appends one byte to a large value `count` times, which adds a copy of it to the history each
/// time. Checks that only the largest history is trimmed, and that a retry still applies once.
pub(super) async fn assert_history_gives_way(cluster: &Cluster, count: usize) {
    let client = &cluster.node(0).client;
    cluster.shell("for c in large small; do rdbctl collections create $c --ordered; done").ok();
    let old_small = client.ok(&Command::put_key("small", "k", "old")).await.version().unwrap();
    client.ok(&Command::put_key("small", "k", "new")).await;
    let value = random_value();
    let old_large = client.ok(&Command::put_key("large", "k", &value)).await.version().unwrap();
    let append = |n: usize| Command::append("large", "k", "!").id(n.to_string());
    for n in (0..count).chain([0]) {
        write_eventually(client, &append(n)).await;
    }

    let get = async |path: &str| client.page(path).await.unwrap().text();
    assert_eq!(get("/v1/kv/large/k").await.len(), value.len() + count);
    assert!(get(&format!("/v1/kv/large/k?revision={old_large}")).await.contains("compacted"));
    assert_eq!(get(&format!("/v1/kv/small/k?revision={old_small}")).await, "old");
    assert!(get("/v1/health").await.contains(r#"\"large\" is trimmed early"#));
    assert!(cluster.shell("rdbctl status").out.contains(r#""large" is trimmed early"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn largest_history_is_trimmed_in_a_full_map() {
    assert_history_gives_way(&small_map().await, 120).await;
}

/// One revision deletes all rows, so the history of the newest revision holds all the space.
#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_in_a_full_map_after_a_prefix_delete_or_a_drop() {
    let cluster = small_map().await;
    let client = &cluster.node(0).client;
    cluster.shell("rdbctl collections create rows --ordered").ok();
    let put = Command::put_key("rows", "k", &random_value());
    fill(client, "rows").await;
    let delete = client.request("POST", "/v1/txn/rows", r#"{"then":[{"delete":{"prefix":""}}]}"#);
    assert_eq!(delete.await.unwrap().status, 200);
    write_eventually(client, &put).await;

    fill(client, "rows").await;
    client.ok(&Command::drop_collection("rows")).await;
    write_eventually(client, &put).await;
}
