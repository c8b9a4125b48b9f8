//! Tests what a tenant can do with its own rows, and that it cannot harm the others.

use futures::future::join_all;
use serde_json::json;
use tests::deadline::until;
use tests::{Client, Cluster, Options, Protocol};

use super::{WAIT_MAX, one_node};
use crate::auth::{grant, token};

#[tokio::test(flavor = "multi_thread")]
async fn the_request_ids_of_one_collection_leave_space_for_the_others() {
    let options = Options::default().nodes(1).groups(1).set("storage.map_size", "64MiB");
    let cluster = Cluster::start_with(options.set("storage.snapshot_log_bytes", "4MiB")).await;
    let http = &cluster.node(0).client;
    let client = cluster.library();
    let keyed = client.with_idempotency_key("first");
    let value = "v".repeat(1_000);
    keyed.kv("heavy").put("k", &value).await.unwrap();

    // Each failed condition leaves an id with the row's value.
    let payload = json!({"collection": "heavy", "key": "k", "value": "new", "expected": "other"});
    let cas = json!({"action": "cas", "payload": payload}).to_string();
    let flood = async || loop {
        let response = http.request("POST", "/command", cas.clone()).await.unwrap();
        if response.status != 409 {
            return response;
        }
    };
    for rejection in join_all((0..128).map(|_| flood())).await {
        assert_eq!(
            (rejection.status, rejection.header("rdb-applied")),
            (429, "no"),
            "{rejection:?}"
        );
        assert!(rejection.text().contains("request ids"), "{rejection:?}");
    }

    assert!(keyed.kv("heavy").put("k", &value).await.unwrap().replay);
    client.kv("light").put("k", "v").await.unwrap();
    assert_eq!(http.request("DELETE", "/v1/kv/heavy/k", "").await.unwrap().status, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_replayed_on_a_full_disk() {
    let (cluster, client) = one_node().await;
    let keyed = client.with_idempotency_key("first");
    keyed.kv("c").append("k", "v").await.unwrap();
    cluster.node(0).terminate();
    cluster
        .node(0)
        .start_through(&["env", "RDB_STORAGE_DISK_RESERVE=1000000GiB"].map(String::from));

    until("a full disk", WAIT_MAX, async || match client.kv("c").put("new", "v").await {
        Err(error) if error.code() == Some("disk_full") => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    assert!(keyed.kv("c").append("k", "v").await.unwrap().replay);
}

#[tokio::test(flavor = "multi_thread")]
async fn limited_roles_load_a_collection_and_use_the_leases_and_history_of_their_keys() {
    let (cluster, _) = one_node().await;
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    let rdbctl = |secret: &str, line: &str| {
        cluster.shell(&format!("RDBCTL_TOKEN={secret} rdbctl {line}")).ok().trim().to_owned()
    };
    let role = async |name, prefix, allow| {
        grant(&cluster.operator(), name, "c", prefix, &[allow]).await;
        rdbctl(&admin, &format!("auth token create --role {name}"))
    };
    let owner = role("owner", "", "admin").await;
    let reader = role("reader", "a", "read").await;
    let writer = role("writer", "a", "write").await;
    let call = async |secret: &str, method, path: &str, body: String| {
        let base = cluster.node(0).client.base();
        let http = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(secret));
        http.request(method, path, body).await.unwrap()
    };

    // Lease 1 has the key `a`, lease 2 has `aa` and `b`, and lease 3 has `c`.
    let leases = ["1", "2", "3"].map(|id| json!({"lease": id, "ttl_ms": 600_000}));
    let rows = [("YQ==", "1"), ("YWE=", "2"), ("Yg==", "2"), ("Yw==", "3")].map(|(key, id)| {
        json!({"key": key, "value": "", "version": 1, "created": 1, "writes": 1, "lease": id})
    });
    for (step, status) in [
        (json!({"begin": {"revision": 1_u64 << 53}}), 403),
        (json!({"begin": {"revision": 1_u64 << 50}}), 204),
        (json!({"leases": leases}), 204),
        (json!({"rows": rows}), 204),
        (json!({"finish": {"rows": 4, "leases": 3}}), 204),
    ] {
        let response = call(&owner, "POST", "/v1/collections/c/load", step.to_string()).await;
        assert_eq!(response.status, status, "{step}: {response:?}");
    }

    for (secret, method, path, status) in [
        (&reader, "GET", "1", 200),
        (&reader, "GET", "3", 403),
        (&reader, "POST", "1/renew", 403),
        (&writer, "POST", "1/renew", 200),
        (&writer, "POST", "2/renew", 403),
    ] {
        let response = call(secret, method, &format!("/v1/leases/c/{path}"), String::new()).await;
        assert_eq!(response.status, status, "{method} {path}");
    }
    let shared = call(&reader, "GET", "/v1/leases/c/2", String::new()).await;
    assert_eq!(shared.json()["keys"], json!(["aa"]));

    rdbctl(&admin, "put c hidden 1");
    rdbctl(&admin, "put c ab 1");
    let history = rdbctl(&reader, "history c --prefix a -o ndjson");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&history).unwrap()["key"], "ab");
}
