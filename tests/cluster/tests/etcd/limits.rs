//! Reaches the limits on connections, streams and watches, at a node and through the proxy.
//!
//! Only the request that exceeds a limit may fail. Open watches, and other calls, must continue.

use std::time::Duration;

use api::wire::kv::kv_client::KvClient;
use futures::stream::pending;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::raw::{Raw, tcp};
use tests::{Cluster, Options};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::link::{Call, Link, Protocol};
use super::{WAIT_MAX, b64};

fn one_node() -> Options {
    Options::default().nodes(1).groups(1)
}

fn create() -> Value {
    json!({"create_request": {"key": b64("k")}})
}

async fn connect(cluster: &Cluster, url: &str) -> Link {
    Link::connect(Protocol::Grpc, url, &cluster.ca).await
}

fn auth(cluster: &Cluster, command: &str) -> String {
    let operator = "--cert cluster/certs/admin.crt --key cluster/certs/admin.key";
    cluster.shell(&format!("rdbctl auth {command} {operator}")).ok()
}

/// Opens watch streams until one fails with `code`, and returns the others.
async fn fill(link: &Link, code: Code) -> Vec<Call> {
    let mut watches = Vec::new();
    loop {
        let mut watch = link.open("Watch", &create(), &[]).await;
        let first = watch.next().await;
        if first["created"] != true {
            assert_eq!(first["code"], code as i32, "{first}");
            return watches;
        }
        watches.push(watch);
    }
}

/// Checks that each route of the proxy serves calls, and that all watches get an event.
async fn assert_unharmed(link: &Link, watches: &mut [Call]) {
    let key = json!({"key": b64("k")});
    for (name, request) in [("Put", &key), ("Range", &key), ("LeaseKeepAlive", &json!({"ID": 1}))] {
        let response = link.call(name, request).await;
        assert!(response["header"].is_object(), "{name}: {response}");
    }
    for watch in watches {
        let response = watch.next().await;
        assert!(response["events"].is_array(), "{response}");
    }
}

async fn wait_until_a_watch_opens(link: &Link) {
    until("a new watch", WAIT_MAX, async || {
        let first = link.call("Watch", &create()).await;
        if first["created"] == true { Ok(()) } else { Err(first.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_free_connections_keeps_its_watches_and_passes_health_checks() {
    let cluster = Cluster::start_with(one_node().set("limits.connections_max", "24")).await;
    let proxy = Proxy::for_first_node(&cluster, &[]).await;
    let link = connect(&cluster, &proxy.etcd).await;
    let mut watches = fill(&link, Code::Unavailable).await;
    assert!((12..24).contains(&watches.len()), "{} watches", watches.len());
    let node = cluster.node(0).client.base();
    assert_unharmed(&connect(&cluster, node).await, &mut watches).await;

    let mut silent = Vec::new();
    for _ in 0..200 {
        silent.push(tcp(node).await.unwrap());
    }
    // Three checks would fail in this time.
    sleep(Duration::from_secs(2)).await;
    assert_unharmed(&link, &mut watches).await;
    assert!(cluster.node(0).log().contains("connection limit reached"));
    assert!(!proxy.log().contains("rdb_replica_0 is DOWN"), "{}", proxy.log());
    drop((silent, watches));
    wait_until_a_watch_opens(&link).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_rejects_only_the_watches_beyond_its_limits() {
    let cluster = Cluster::start_with(one_node()).await;
    for total in [("WATCHES 14000", "WATCHES 6"), ("PER_NODE 4096", "PER_NODE 6")] {
        let proxy = Proxy::for_first_node(&cluster, &[total, ("gt 3500", "gt 4")]).await;
        let link = connect(&cluster, &proxy.etcd).await;
        let mut watches = fill(&link, Code::ResourceExhausted).await;
        assert_eq!(watches.len(), 4);
        watches.extend(fill(&connect(&cluster, &proxy.base).await, Code::ResourceExhausted).await);
        assert_eq!(watches.len(), 6);
        let client = proxy.client(tests::Protocol::Http2);
        for (method, path) in [("GET", "/v1/watch/etcd"), ("POST", "/v3/watch")] {
            let response = client.request(method, path, "").await.unwrap();
            assert_eq!((response.status, response.header("rdb-error")), (429, "busy"), "{path}");
        }
        let native = client.call("rdb.v1.Watch/Watch", &[]).await.unwrap();
        assert_eq!(native.header("rdb-code"), "busy");
        assert_unharmed(&link, &mut watches).await;
        drop(watches);
        wait_until_a_watch_opens(&link).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxys_limits_on_request_streams_and_connections_leave_watches_open() {
    let cluster = Cluster::start_with(one_node()).await;
    let changes = [("gt 300 ", "gt 2 "), ("gt 1000", "gt 3"), ("maxconn 2000", "maxconn 2")];
    let proxy = Proxy::for_first_node(&cluster, &changes).await;
    let link = connect(&cluster, &proxy.etcd).await;
    let mut watch = link.open("Watch", &create(), &[]).await;
    assert_eq!(watch.next().await["created"], true);
    let mut streams = Vec::new();
    for admitted in [2, 1] {
        let mut kv = KvClient::new(proxy.channel().await);
        for _ in 0..admitted {
            streams.push(kv.stream(pending()).await.unwrap());
        }
        assert_eq!(kv.stream(pending()).await.unwrap_err().code(), Code::ResourceExhausted);
    }

    let second = Raw::connect(&proxy.etcd, &proxy.ca).await.unwrap();
    let mut third = Box::pin(Raw::connect(&proxy.etcd, &proxy.ca));
    assert!(timeout(Duration::from_millis(200), &mut third).await.is_err());
    assert_unharmed(&link, &mut [watch]).await;
    drop(second);
    third.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_beyond_the_nodes_limit_is_canceled_alone() {
    let cluster = Cluster::start_with(one_node().set("limits.watches_max", "1")).await;
    let proxy = Proxy::for_first_node(&cluster, &[]).await;
    let link = connect(&cluster, &proxy.etcd).await;
    let mut stream = link.open("Watch", &create(), &[]).await;
    assert_eq!(stream.next().await["canceled"], Value::Null);
    stream.send(create()).await;
    let rejected = stream.next().await;
    assert!(rejected["cancel_reason"].as_str().unwrap().ends_with("too many requests"));
    for url in [&proxy.etcd, cluster.node(0).client.base()] {
        assert!(fill(&connect(&cluster, url).await, Code::ResourceExhausted).await.is_empty());
    }
    link.call("Put", &json!({"key": b64("k")})).await;
    assert!(stream.next().await["events"].is_array());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_delays_the_messages_of_a_stream() {
    let cluster = Cluster::start_with(one_node()).await;
    let link = connect(&cluster, cluster.node(0).client.base()).await;
    let mut watches = link.open("Watch", &create(), &[]).await;
    let mut renewals = link.open("LeaseKeepAlive", &json!({"ID": 1}), &[]).await;
    for command in ["enable --keep-anonymous", "role put anonymous --requests-per-second 20"] {
        auth(&cluster, command);
    }
    for _ in 0..30 {
        watches.send(create()).await;
        renewals.send(json!({"ID": 1})).await;
    }
    for _ in 0..=30 {
        let created = watches.next().await;
        assert!(created["created"] == true && created["canceled"].is_null(), "{created}");
        assert_eq!(renewals.next().await["ID"], "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_role_leaves_streams_through_the_proxy_to_other_roles() {
    let cluster = Cluster::start_with(one_node().set("limits.connections_max", "64")).await;
    auth(&cluster, "enable --keep-anonymous");
    auth(&cluster, "role put anonymous --queue-percent 50");
    let token = auth(&cluster, "token create --role admin");
    let other_role = [("token", token.trim())];
    let renewal = json!({"ID": 1});
    // First the proxy's total is the lower limit, and then the node's connections are.
    for (total, expected) in [("WATCHES 32", 30..=30), ("WATCHES 14000", 48..=58)] {
        let proxy = Proxy::for_first_node(&cluster, &[("WATCHES 14000", total)]).await;
        let link = connect(&cluster, &proxy.etcd).await;
        let mut watches = fill(&link, Code::ResourceExhausted).await;
        assert!(expected.contains(&watches.len()), "{} watches", watches.len());
        let mut renewals = Vec::new();
        loop {
            let mut stream = link.open("LeaseKeepAlive", &renewal, &[]).await;
            if stream.next().await["code"] == Code::ResourceExhausted as i32 {
                break;
            }
            renewals.push(stream);
            assert!(watches.len() + renewals.len() <= 60);
        }
        assert!(renewals.len() >= 2);
        let last = watches.last_mut().unwrap();
        last.send(create()).await;
        let created = last.next().await;
        assert!(created["created"] == true && created["canceled"].is_null(), "{created}");

        for (name, request) in [("Watch", &create()), ("LeaseKeepAlive", &renewal)] {
            until("another role's stream", WAIT_MAX, async || {
                let first = link.open(name, request, &other_role).await.next().await;
                if first["header"].is_object() { Ok(()) } else { Err(first.to_string()) }
            })
            .await;
        }
        watches.pop();
        wait_until_a_watch_opens(&link).await;
    }
}

/// Sends the headers of a request to the proxy. It stays open until five more bytes are sent.
async fn begin_request(proxy: &Proxy, path: &str) -> Raw {
    let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
    let headers = "Host: localhost\r\nContent-Type: application/grpc\r\nContent-Length: 5";
    raw.send(format!("POST {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await.unwrap();
    raw
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_rejects_only_the_requests_beyond_its_limit() {
    let cluster = Cluster::start_with(one_node()).await;
    let proxy = Proxy::for_first_node(&cluster, &[("gt 8192", "gt 1")]).await;
    let link = connect(&cluster, &proxy.etcd).await;
    let mut watch = link.open("Watch", &create(), &[]).await;
    assert_eq!(watch.next().await["created"], true);
    let client = proxy.client(tests::Protocol::Http2);
    for (path, backend, status) in [
        ("/command", "gateway", 503),
        ("/rdb.v1.Kv/Get", "calls", 200),
        ("/etcdserverpb.KV/Put", "etcd_calls", 200),
        ("/v3/kv/put", "etcd_json", 503),
    ] {
        let mut open = begin_request(&proxy, path).await;
        proxy.wait_for_backend(backend, "current_sessions", 1).await;
        let excess = client.request("POST", path, "").await.unwrap();
        assert_eq!((excess.status, excess.header("rdb-applied")), (status, "unknown"), "{path}");
        proxy.wait_for_backend(backend, "current_sessions", 1).await;
        open.send(&[0; 5]).await.unwrap();
        proxy.wait_for_backend(backend, "current_sessions", 0).await;
        proxy.wait_for_backend(backend, "requests_denied_total", 1).await;
    }
    assert_unharmed(&link, &mut [watch]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_and_connections_beyond_the_proxys_limits_wait() {
    let cluster = Cluster::start_with(one_node()).await;
    let changes = [("maxconn 1024", "maxconn 1"), ("maxconn 4000", "maxconn 2")];
    let proxy = Proxy::for_first_node(&cluster, &changes).await;
    let link = connect(&cluster, &proxy.base).await;
    let mut watch = link.open("Watch", &create(), &[]).await;
    assert_eq!(watch.next().await["created"], true);
    let open = begin_request(&proxy, "/etcdserverpb.KV/Range").await;
    proxy.wait_for_backend("etcd_ranges", "current_sessions", 1).await;
    let mut third = Box::pin(Raw::connect(&proxy.base, &proxy.ca));
    assert!(timeout(Duration::from_millis(200), &mut third).await.is_err());

    let key = json!({"key": b64("k")});
    let (range, ()) = tokio::join!(link.call("Range", &key), async {
        proxy.wait_for_backend("etcd_ranges", "current_queue", 1).await;
        link.call("Put", &key).await;
        assert!(watch.next().await["events"].is_array());
        drop(open);
    });
    assert_eq!(range["count"], "1", "{range}");
    third.await.unwrap();
}
