//! Tests etcd's API through the shipped proxy.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use api::wire::etcd::cluster_client::ClusterClient;
use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::{MemberListRequest, PutRequest, RangeRequest};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures::future::join_all;
use serde_json::{Value, json};
use tests::ca::{Leaf, TestCa};
use tests::compose::printed;
use tests::deadline::until;
use tests::etcd::{self, Background};
use tests::proxy::{Proxy, ProxyConfig, SECOND_STORE, proxy_leaf};
use tests::raw::Raw;
use tests::scrape::Page;
use tests::slot::Slot;
use tests::upstream::{DIES, KILLS, Upstream};
use tests::{Client, Cluster, Node, Options, Protocol, binary};
use tonic::transport::Channel;

const WAIT_MAX: Duration = Duration::from_secs(60);
const TIMED_OUT: &str = "etcdserver: request timed out";

fn put(key: &str, value: &str) -> PutRequest {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    PutRequest { key, value, ..PutRequest::default() }
}

/// The value and the number of writes of a key.
async fn get(kv: &mut KvClient<Channel>, key: &str) -> Option<(String, i64)> {
    let range = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
    let row = kv.range(range).await.unwrap().into_inner().kvs.pop()?;
    Some((String::from_utf8(row.value.into()).unwrap(), row.version))
}

#[tokio::test(flavor = "multi_thread")]
async fn etcds_clients_work_through_the_proxy_while_nodes_fail() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let mut kv = KvClient::new(proxy.channel_to(&proxy.etcd).await);
    until("the store", WAIT_MAX, async || {
        kv.clone().put(put("a", "1")).await.map_err(|status| status.to_string())
    })
    .await;
    each_port_has_its_store_and_its_url(&proxy).await;
    a_json_watch_has_one_message_in_each_chunk(&proxy, &mut kv).await;
    a_watch_resumes_and_each_put_runs_once(&cluster, &proxy, &mut kv).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_reads_pass_the_proxy_after_the_majority_is_lost() {
    let cluster = Cluster::start_with(Options::default().set("etcd.serializable", "local")).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let kv = KvClient::new(proxy.channel_to(&proxy.etcd).await);
    kv.clone().put(put("a", "1")).await.unwrap();
    cluster.wait_caught_up(WAIT_MAX).await;

    cluster.nodes[2..].iter().for_each(Node::kill);
    until("the proxy to notice", WAIT_MAX, async || {
        let metrics = proxy.metrics().await?;
        let up = |name| metrics.value(&format!("haproxy_backend_active_servers{{proxy={name:?}}}"));
        let counts = ["majority", "nodes"].map(up);
        if counts == [0.0, 2.0] { Ok(()) } else { Err(format!("{counts:?}")) }
    })
    .await;

    // This outlasts the checks that would take a node out.
    let client = proxy.client(Protocol::Http1);
    for _ in 0..30 {
        let range = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
        assert_eq!(kv.clone().range(range).await.unwrap().into_inner().count, 1);
        client.ok(&tests::Command::get_key("etcd", "a").stale()).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plaintext_proxy_serves_both_protocols_and_shows_in_the_status() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster_with(&cluster, &[("RDB_ETCD_PLAINTEXT", "true")], &[]).await;
    until("the notice", WAIT_MAX, async || {
        let health = cluster.node(0).client.page("/v1/health").await.unwrap().text();
        health.contains("the proxy: etcd's API is served in plaintext").then_some(()).ok_or(health)
    })
    .await;
    let url = proxy.etcd.replace("https://localhost", "http://127.0.0.1");
    let mut kv = KvClient::connect(url.clone()).await.unwrap();
    until("a put", WAIT_MAX, async || {
        kv.clone().put(put("a", "1")).await.map_err(|status| status.to_string())
    })
    .await;
    assert_eq!(get(&mut kv, "a").await.unwrap().0, "1");
    let client = Client::plain(&url, Protocol::Http1);
    let list = client.request("POST", "/v3/cluster/member/list", "{}").await.unwrap();
    assert_eq!(list.json()["members"][0]["clientURLs"][0], url);
    crate::etcd_ports::rejects_web_pages(&url).await;
}

async fn each_port_has_its_store_and_its_url(proxy: &Proxy) {
    let mut second = KvClient::new(proxy.channel_to(&proxy.second_store).await);
    second.put(put("a", "2")).await.unwrap();
    for (url, value) in [(&proxy.etcd, "1"), (&proxy.base, "1"), (&proxy.second_store, "2")] {
        let channel = proxy.channel_to(url).await;
        assert_eq!(get(&mut KvClient::new(channel.clone()), "a").await, Some((value.into(), 1)));
        let list = ClusterClient::new(channel).member_list(MemberListRequest::default()).await;
        let urls = list.unwrap().into_inner().members.into_iter().flat_map(|it| it.client_ur_ls);
        assert_eq!(Vec::from_iter(urls), [url.as_str(); 5]);

        let client = Client::new(url, &proxy.ca, Protocol::Http1);
        let post = async |path, body| client.request("POST", path, body).await.unwrap().json();
        let range = post("/v3/kv/range", r#"{"key":"YQ=="}"#).await;
        assert_eq!(range["kvs"][0]["value"], BASE64_STANDARD.encode(value));
        assert_eq!(
            post("/v3/cluster/member/list", "{}").await["members"][0]["clientURLs"][0],
            *url
        );
        for path in ["/version", "/health", "/readyz"] {
            assert_eq!(client.page(path).await.unwrap().status, 200, "{url}{path}");
        }
        let http2 = Client::new(url, &proxy.ca, Protocol::Http2);
        let health = http2.call("grpc.health.v1.Health/Check", &[]).await.unwrap();
        assert!(health.body.ends_with(&[8, 1]), "{url} is not SERVING: {health:?}");
        let status = if *url == proxy.base { 200 } else { 404 };
        assert_eq!(client.page("/v1/status").await.unwrap().status, status, "{url}");
    }
}

/// Each message is read before the next write, because HAProxy joins data that arrives together.
async fn a_json_watch_has_one_message_in_each_chunk(proxy: &Proxy, kv: &mut KvClient<Channel>) {
    let mut raw = Raw::connect(&proxy.etcd, &proxy.ca).await.unwrap();
    let body = r#"{"create_request":{"key":"Yg=="}}"#;
    let head = format!("POST /v3/watch HTTP/1.1\r\nhost: h\r\ncontent-length: {}", body.len());
    raw.send(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    while !line(&mut raw).await.is_empty() {}
    assert_eq!(chunk(&mut raw).await["result"]["created"], true);
    for value in [1, 100, 4_000].map(|length| "v".repeat(length)) {
        kv.put(put("b", &value)).await.unwrap();
        let message = chunk(&mut raw).await;
        assert_eq!(message["result"]["events"][0]["kv"]["value"], BASE64_STANDARD.encode(value));
    }
}

async fn line(raw: &mut Raw) -> String {
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") {
        line.extend(raw.bytes(1, WAIT_MAX).await.unwrap());
    }
    String::from_utf8(line).unwrap().trim_end().to_owned()
}

async fn chunk(raw: &mut Raw) -> Value {
    let length = usize::from_str_radix(&line(raw).await, 16).unwrap();
    let text = String::from_utf8(raw.bytes(length + 2, WAIT_MAX).await.unwrap()).unwrap();
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Kills the node that has the watch, and then pauses the next one, each during writes.
async fn a_watch_resumes_and_each_put_runs_once(
    cluster: &Cluster,
    proxy: &Proxy,
    kv: &mut KvClient<Channel>,
) {
    let revision = kv.put(put("w", "0")).await.unwrap().into_inner().header.unwrap().revision;
    let mut etcdctl = etcd::command(cluster.root(), "etcdctl");
    etcdctl.args(["--dial-timeout=60s", "--endpoints", &proxy.etcd, "--cacert"]).arg(&proxy.ca);
    etcdctl.args(["watch", "w", "--rev", &revision.to_string()]);
    let mut watch = Background::start(&mut etcdctl, &cluster.root().join("watch.log"));
    let mut last = 0;
    watch.wait_output("w\n0\n");
    for fail in [Node::kill, Node::pause] {
        let node = cluster.node(watched_node(cluster).await);
        let (kv, values) = (kv.clone(), last + 1..=last + 20);
        last += 20;
        let (began, begun) = tokio::sync::oneshot::channel();
        let writes = tokio::spawn(async move {
            began.send(()).unwrap();
            for value in values {
                // Only a rejected write may be sent again.
                until("a write", WAIT_MAX, async || {
                    kv.clone().put(put("w", &value.to_string())).await.map_err(|status| {
                        assert_eq!(status.metadata().get("rdb-applied").unwrap(), "no", "{status}");
                        status.to_string()
                    })
                })
                .await;
            }
        });
        begun.await.unwrap();
        fail(node);
        writes.await.unwrap();
        watch.wait_output(&format!("w\n{last}\n"));
    }
    let output = watch.output();
    let values = output.lines().filter_map(|line| line.parse::<i64>().ok());
    assert!(values.eq(0..=last), "{output}");
    assert_eq!(get(kv, "w").await, Some((last.to_string(), last + 1)));
}

/// The node at which the proxy has its only etcd stream.
async fn watched_node(cluster: &Cluster) -> usize {
    let inside = format!("http://127.0.0.1:{}", cluster.proxy_port() + 1);
    let inside = Client::new(&inside, &cluster.ca, Protocol::Http1);
    until("one stream", WAIT_MAX, async || {
        let page = Page::parse(&inside.page("/metrics").await.map_err(|none| none.why)?.text());
        let nodes = Vec::from_iter((0..cluster.nodes.len()).filter(|node| {
            let labels = format!(r#"proxy="etcd_streams",server="rdb_replica_{node}""#);
            page.value(&format!("haproxy_server_current_sessions{{{labels}}}")) > 0.0
        }));
        if let [node] = nodes[..] { Ok(node) } else { Err(format!("{nodes:?}")) }
    })
    .await
}

fn proxy_config<'p>(
    folder: &'p Path,
    slot: &Slot,
    issuer: &'p TestCa,
    nodes: [String; 5],
) -> ProxyConfig<'p> {
    let certificate = issuer.issue("proxy", &proxy_leaf());
    ProxyConfig {
        folder,
        port: slot.https_port,
        ca: &issuer.ca,
        certificate,
        nodes,
        binary: binary::path(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_etcd_port_sets_its_own_headers_and_retries_the_largest_request_with_its_id() {
    let (slot, folder) = (Slot::take(false).await, tempfile::tempdir().unwrap());
    let issuer = TestCa::new(folder.path(), "authority");
    let upstream = Upstream::start(&issuer).await;
    let nodes = upstream.addresses.clone();
    let proxy = Proxy::start(&proxy_config(folder.path(), &slot, &issuer, nodes)).await;
    let pair = issuer.issue("kube", &Leaf { role: Some("client"), ..Leaf::node("kube") });
    for path in ["/v3/kv/put", "/v3/watch", "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"] {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "-sS", "-d", "", "--cacert"]).arg(&proxy.ca);
        curl.arg("--cert").arg(&pair.cert).arg("--key").arg(&pair.key);
        for name in ["Rdb-Collection", "Rdb-Proxy-Host", "Rdb-Proxy-Request", "X-Forwarded-For"] {
            curl.args(["-H", &format!("{name}: forged")]);
        }
        printed(curl.arg(format!("{}{path}", proxy.second_store)));
        let head = upstream.received().pop().unwrap();
        let host = proxy.second_store.trim_start_matches("https://");
        for line in [
            &format!("rdb-collection: {SECOND_STORE}\n"),
            &format!("rdb-proxy-host: {host}\n"),
            "x-forwarded-client-name: kube\n",
            "x-forwarded-client-role: client\n",
        ] {
            assert!(head.contains(line) && !head.contains("forged"), "{line}{head}");
        }
        assert_eq!(head.contains("rdb-proxy-request: "), head.contains("/put "), "{head}");
    }

    let client = Client::new(&proxy.etcd, &proxy.ca, Protocol::Http1);
    let before = upstream.received().len();
    let response = client.request("POST", &format!("/v3{DIES}"), "x".repeat(2_200_000)).await;
    assert_eq!(response.unwrap().status, 200);
    let [first, second] = &upstream.received()[before..] else {
        panic!("{:?}", upstream.received())
    };
    let id = first.lines().find(|line| line.starts_with("rdb-proxy-request: ")).unwrap();
    assert!(second.contains(id) && second.contains("rdb-proxy-repeat"), "{first}{second}");

    let lost = client.request("POST", &format!("/v3{KILLS}"), "{}").await.unwrap();
    assert_eq!((lost.status, lost.header("rdb-applied")), (503, "unknown"));
    assert_eq!(lost.json(), json!({"error": TIMED_OUT, "code": 14, "message": TIMED_OUT}));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_node_every_etcd_route_is_unavailable() {
    let (slot, folder) = (Slot::take(false).await, tempfile::tempdir().unwrap());
    let issuer = TestCa::new(folder.path(), "authority");
    let nodes = [(); 5].map(|()| format!("127.0.0.1:{}", slot.peer_port));
    let proxy = Proxy::begin(&proxy_config(folder.path(), &slot, &issuer, nodes));
    until("the proxy", WAIT_MAX, async || Raw::connect(&proxy.etcd, &proxy.ca).await.map(drop))
        .await;
    let check = async |url: &String| {
        let client = || Client::new(url, &proxy.ca, Protocol::Http2);
        let calls =
            ["KV/Put", "KV/Range", "Watch/Watch", "Lease/LeaseKeepAlive"].map(async |name| {
                let response = client().call(&format!("etcdserverpb.{name}"), b"").await.unwrap();
                assert_eq!(response.header("grpc-status"), "14", "{name}: {response:?}");
                assert!(response.header("grpc-message").starts_with("etcdserver:"), "{response:?}");
            });
        let posts = ["/v3/kv/put", "/v3/watch"].map(async |path| {
            let response = client().request("POST", path, "{}").await.unwrap();
            assert_eq!((response.status, &response.json()["code"]), (503, &json!(14)), "{path}");
        });
        tokio::join!(join_all(calls), join_all(posts));
    };
    tokio::join!(check(&proxy.etcd), check(&proxy.base));
}
