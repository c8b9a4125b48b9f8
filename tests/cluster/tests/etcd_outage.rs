//! Tests what a node's etcd port serves before, during and after the loss of the majority.

use std::time::Duration;

use api::wire::etcd::watch_client::WatchClient;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::scrape::Page;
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

fn range(serializable: bool) -> Value {
    json!({"key": "AA==", "range_end": "AA==", "limit": 1, "serializable": serializable})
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
    let before = wait_for(etcd, "kv/range", &range(false), "kvs").await;
    assert_eq!(before["count"], OPS_MAX.to_string());
    metrics_cover_only_this_store(&cluster, etcd).await;

    cluster.node(1).kill();
    cluster.node(2).kill();
    assert_eq!(post(etcd, "maintenance/status", &json!({})).await["header"], before["header"]);
    assert_eq!(status("errors").await["errors"], json!(["etcdserver: no leader"]));
    assert_eq!(post(etcd, "kv/range", &range(true)).await, before);
    let op = |is_serializable| json!({"request_range": range(is_serializable)});
    let txn = |second| json!({"success": [op(true), op(second)]});
    assert_eq!(post(etcd, "kv/txn", &txn(true)).await["succeeded"], true);
    assert_eq!(post(etcd, "kv/txn", &txn(false)).await["code"], 14);
    let page = scrape(etcd).await;
    assert_eq!(page.value("etcd_server_has_leader"), 0.0);
    assert_eq!(page.value("etcd_debugging_mvcc_keys_total"), OPS_MAX as f64);
    assert!(page.all("etcd_network_peer_sent_failures_total").all(|count| count > 0.0));

    cluster.node(1).start();
    assert_eq!(status("leader").await["errors"], Value::Null);
}

async fn scrape(client: &Client) -> Page {
    Page::parse(&client.page("/metrics").await.unwrap().text())
}

async fn metrics_cover_only_this_store(cluster: &Cluster, etcd: &Client) {
    let handled =
        |code, labels| format!(r#"grpc_server_handled_total{{grpc_code="{code}",{labels}}}"#);
    let txn = r#"grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    let watch = r#"grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream""#;
    wait_for(&cluster.node(0).client, "kv/txn", &puts(1), "succeeded").await;
    let mut client = WatchClient::connect(etcd.base().to_owned()).await.unwrap();
    let stream = client.watch(futures::stream::empty()).await.unwrap();
    let page = scrape(etcd).await;
    for name in &page.names {
        assert!(page.samples.keys().any(|series| series.starts_with(name)), "{name} has no sample");
    }
    assert_eq!(page.value("etcd_server_has_leader"), 1.0);
    assert_eq!(page.value(&handled("OK", txn)), 1.0);
    assert_eq!(page.value(&handled("InvalidArgument", txn)), 1.0);
    for flow in ["peer_sent", "peer_received", "client_grpc_sent", "client_grpc_received"] {
        assert!(page.all(&format!("etcd_network_{flow}_bytes_total")).all(|bytes| bytes > 0.0));
    }
    assert_eq!(page.value(&format!("grpc_server_started_total{{{watch}}}")), 1.0);
    assert_eq!(page.value(&handled("Canceled", watch)), 0.0);
    drop(stream);
    until("the end of the watch", WAIT_MAX, async || {
        let ended = scrape(etcd).await.value(&handled("Canceled", watch));
        if ended > 0.0 { Ok(()) } else { Err("still open".to_owned()) }
    })
    .await;
}
