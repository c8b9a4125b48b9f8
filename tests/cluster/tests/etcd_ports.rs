//! Tests the listeners of `etcd.listen`, and the etcd port of `rdb dev`.

use std::net::TcpListener;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::scrape::Page;
use tests::{Client, Cluster, Options, Protocol};

const READY_MAX: Duration = Duration::from_secs(60);

/// Writes the key `a`. The value is in base64.
async fn put(client: &Client, value: &str) {
    let body = json!({"key": "YQ==", "value": value}).to_string();
    let response = client.request("POST", "/v3/kv/put", body).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
}

/// Reads the key `a`, in base64.
async fn get(client: &Client) -> Value {
    let response = client.request("POST", "/v3/kv/range", r#"{"key":"YQ=="}"#).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.json()["kvs"][0]["value"].clone()
}

async fn serves_no_native_route(client: &Client) {
    assert_eq!(client.page("/readyz").await.unwrap().status, 200);
    assert!(!client.page("/metrics").await.unwrap().text().contains("rdb_"));
    for (method, path) in [("GET", "/v1/status"), ("POST", "/command")] {
        assert_eq!(client.request(method, path, "").await.unwrap().status, 404, "{path}");
    }
}

pub(crate) async fn rejects_web_pages(url: &str) {
    let http = reqwest::Client::builder().tls_certs_only([]).no_proxy().build().unwrap();
    // Even the listener's own origin is foreign, because of DNS rebinding.
    let request = http.post(format!("{url}/v3/kv/put")).header("origin", url);
    let response = request.body(r#"{"key":"YQ==","value":"cGFnZQ=="}"#).send().await.unwrap();
    assert_eq!(response.status().as_u16(), 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_etcd_port_serves_only_its_store_and_a_taken_one_is_skipped() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    assert!(!cluster.dev_output().contains("etcd"), "{}", cluster.dev_output());
    let (port, second) = (cluster.proxy_port(), cluster.proxy_port() + 1);
    let url = format!("http://127.0.0.1:{port}");
    cluster.end_dev(Signal::SIGTERM);
    let more = format!("etcd.listen=events=127.0.0.1:{second}");
    cluster.resume(&["--etcd-port", &port.to_string(), "--set", &more]).await;
    let banner = format!("etcdctl --endpoints {url} put a b");
    assert!(cluster.dev_output().contains(&banner), "{}", cluster.dev_output());

    let main = Client::plain(&url, Protocol::Http1);
    let ca = cluster.ca.clone();
    let events = || Client::new(&format!("https://localhost:{second}"), &ca, Protocol::Http2);
    put(&main, "bWFpbg==").await;
    assert_eq!(get(&events()).await, Value::Null);
    put(&events(), "b3RoZXI=").await;
    rejects_web_pages(&url).await;
    assert_eq!(get(&main).await, "bWFpbg==");
    assert_eq!(get(&cluster.node(0).client).await, "bWFpbg==");
    serves_no_native_route(&main).await;
    serves_no_native_route(&events()).await;

    let node = cluster.node(0);
    node.terminate();
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let strict = node.run_to_end(&["--etcd-optional=false"], READY_MAX).await;
    assert!(strict.code == Some(1) && strict.output.contains("for etcd clients"), "{strict:?}");
    node.start_ready(READY_MAX).await;
    assert!(node.log().contains("starting without that port"), "{}", node.log());
    assert_eq!(get(&events()).await, "b3RoZXI=");

    cluster.end_dev(Signal::SIGTERM);
    cluster.resume(&[]).await;
    let warning = format!("without an etcd port: port {port} is in use by");
    assert!(cluster.dev_output().contains(&warning), "{}", cluster.dev_output());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_etcd_ports_metrics_show_the_quota_and_need_the_monitor_permission() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let [url] = cluster.listen_etcd(0, ["http://"]).await;
    let etcd = Client::plain(&url, Protocol::Http1);
    let rdbctl = async |arguments: &str| {
        let operator = "--cert cluster/certs/admin.crt --key cluster/certs/admin.key";
        let output = cluster.shell_beside(&format!("rdbctl {arguments} {operator}")).await;
        assert_eq!(output.code, Some(0), "{}", output.err);
    };
    put(&etcd, &"AAAA".repeat(400_000)).await;
    rdbctl("collections set etcd --quota 1MiB").await;
    let status = etcd.request("POST", "/v3/maintenance/status", "").await.unwrap().text();
    assert!(status.contains("alarm:NOSPACE"), "{status}");
    let page = Page::parse(&etcd.page("/metrics").await.unwrap().text());
    assert_eq!(page.value("etcd_server_quota_backend_bytes"), 1_048_576.0);
    assert!(page.value("etcd_mvcc_db_total_size_in_bytes") > 1_200_000.0);

    rdbctl("auth enable --closed").await;
    for (permission, status) in [("read,write --on '*'", 401), ("monitor", 200)] {
        rdbctl(&format!("auth role put anonymous --allow {permission}")).await;
        assert_eq!(etcd.page("/metrics").await.unwrap().status, status, "{permission}");
    }
}
