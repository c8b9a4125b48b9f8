//! Tests what a node's etcd port serves before, during and after the loss of the majority.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::{Client, Cluster, Options, Protocol};

const WAIT_MAX: Duration = Duration::from_secs(60);
const OPS_MAX: usize = 1024;

async fn post(client: &Client, path: &str, body: &Value) -> Value {
    client.request("POST", &format!("/v3/{path}"), body.to_string()).await.unwrap().json()
}

/// Repeats a request until its response has `field`.
async fn wait_for(client: &Client, path: &str, body: &Value, field: &str) -> Value {
    until(field, WAIT_MAX, async || {
        let response = post(client, path, body).await;
        if response[field].is_null() { Err(response.to_string()) } else { Ok(response) }
    })
    .await
}

fn puts(count: usize) -> Value {
    let put = |n: usize| json!({"request_put": {"key": BASE64_STANDARD.encode(n.to_string())}});
    let ops = Vec::from_iter((0..count).map(put));
    json!({"success": ops, "failure": ops})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_reports_its_state_and_serves_local_reads() {
    let options = Options::default()
        .nodes(3)
        .groups(1)
        .set("etcd.serializable", "local")
        .set("etcd.txn_ops_max", &OPS_MAX.to_string())
        .set("limits.request_timeout", "2s");
    let mut cluster = Cluster::start_with(options).await;
    let [url] = cluster.listen_etcd(0, ["jobs=http://"]).await;
    let etcd = &Client::plain(&url, Protocol::Http1);
    let status = async |field| wait_for(etcd, "maintenance/status", &json!({}), field).await;
    assert_eq!(status("leader").await["dbSize"], "1");
    assert_eq!(post(etcd, "kv/txn", &puts(OPS_MAX + 1)).await["code"], 3);
    wait_for(etcd, "kv/txn", &puts(OPS_MAX), "succeeded").await;
    let range = |serializable| json!({"key": "AA==", "range_end": "AA==", "limit": 1, "serializable": serializable});
    let before = wait_for(etcd, "kv/range", &range(false), "kvs").await;
    assert_eq!(before["count"], OPS_MAX.to_string());

    cluster.node(1).kill();
    cluster.node(2).kill();
    assert_eq!(post(etcd, "maintenance/status", &json!({})).await["header"], before["header"]);
    assert_eq!(status("errors").await["errors"], json!(["etcdserver: no leader"]));
    assert_eq!(post(etcd, "kv/range", &range(true)).await, before);
    let txn = |second| json!({"success": [{"request_range": range(true)}, {"request_range": range(second)}]});
    assert_eq!(post(etcd, "kv/txn", &txn(true)).await["succeeded"], true);
    assert_eq!(post(etcd, "kv/txn", &txn(false)).await["code"], 14);

    cluster.node(1).start();
    assert_eq!(status("leader").await["errors"], Value::Null);
}
