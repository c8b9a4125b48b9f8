//! Tests lists with a delimiter, and lists of locks, on nodes with and without a replica.

use client::{Client, Keys};
use serde_json::json;
use tests::{Cluster, Options};

use super::LONG;

/// Reads all pages of the list below `prefix`, and returns its keys and common prefixes, sorted.
async fn names(client: &Client, collection: &str, prefix: &str, limit: usize) -> String {
    let (mut names, mut cursor) = (Vec::new(), None);
    loop {
        let scan = client.kv(collection).scan(Keys::prefix(prefix)).delimiter("/").keys_only();
        let page = scan.page_size(limit).cursor(cursor.as_deref()).page().await.unwrap();
        assert!(page.rows.iter().all(|row| row.value.is_empty()));
        names.extend(page.rows.into_iter().map(|row| row.key).chain(page.prefixes));
        cursor = page.cursor;
        if cursor.is_none() {
            names.sort();
            return String::from_utf8(names.join(&b' ')).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn common_prefixes_and_locks_are_listed_once_whichever_node_holds_their_rows() {
    let cluster = Cluster::start_with(Options::default().nodes(2).replicas(1).groups(2)).await;
    let client = cluster.library();
    let lock = client.lock("ordered", "jobs/nightly", LONG).await.unwrap();
    for collection in ["hashed", "ordered"] {
        let spread = (0..12).map(|number| format!("b/{}/{number}", number % 2));
        for key in spread.chain(["a", "b", "b/", "b/x", "b0", "jobs/x/y"].map(str::to_owned)) {
            client.kv(collection).put(&key, "v").await.unwrap();
        }
        for limit in [1, 2, 100] {
            assert_eq!(names(&client, collection, "", limit).await, "a b b/ b0 jobs/");
            assert_eq!(names(&client, collection, "b/", limit).await, "b/ b/0/ b/1/ b/x");
        }
    }
    for node in &cluster.nodes {
        let get = async |path: &str| node.client.request("GET", path, "").await.unwrap().json();
        for collection in ["hashed", "ordered"] {
            let page = get(&format!("/v1/kv/{collection}?prefix=b/&delimiter=/")).await;
            assert_eq!(page["prefixes"].as_array().unwrap().len(), 2, "{page}");
        }
        let locks = &get("/v1/locks/ordered").await["locks"];
        assert_eq!((&locks[0]["name"], locks.get(1)), (&json!("jobs/nightly"), None));
        assert_eq!(locks[0]["holder"]["created"], lock.token());
        assert_eq!(get("/v1/locks/missing").await, json!({"locks": []}));
        assert_eq!(get("/v1/locks/hashed").await["code"], "needs_ordered");
    }
}
