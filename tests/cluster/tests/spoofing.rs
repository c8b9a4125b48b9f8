//! Tests that a client cannot impersonate the proxy, or reach internal routes through it.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;
use tests::binary;
use tests::ca::TestCa;
use tests::frames;
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};
use tests::raw::Raw;
use tests::slot::Slot;
use tests::upstream::{DIES, Upstream};
use tests::{Cluster, Command};

const RESPONSE_MAX: Duration = Duration::from_secs(10);

/// Headers that a client must not be able to set.
const SPOOFED: [(&str, &str); 15] = [
    ("Rdb-Proxy-Request", "1700000000000-spoofed"),
    ("rdb-proxy-request", "1700000000000-spoofed-again"),
    ("RDB-PROXY-REPEAT", "spoofed"),
    ("X-Forwarded-For", "192.0.2.1"),
    ("X-Forwarded-For", "192.0.2.2"),
    ("x-forwarded-host", "spoofed"),
    ("X-Forwarded-Proto", "spoofed"),
    ("X-Forwarded-Client-Name", "spoofed"),
    ("X-Forwarded-Client-Role", "admin"),
    ("X-Forwarded-Client-Cert", "spoofed"),
    ("X-Forwarded-", "spoofed"),
    ("Forwarded", "for=192.0.2.1;by=spoofed"),
    ("X-Real-IP", "192.0.2.1"),
    ("X-Client-Cert-CN", "spoofed"),
    ("X-SSL-Client-CN", "spoofed"),
];

/// The headers in `SPOOFED` that the proxy forwards, because no node reads them.
const IGNORED: [&str; 2] = ["x-client-cert-cn", "x-ssl-client-cn"];

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap()
}

fn http1(path: &str, connection: &str) -> Vec<u8> {
    let spoofed = SPOOFED.map(|(name, value)| format!("{name}: {value}\r\n")).concat();
    format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\n{spoofed}connection: {connection}\r\n\
         content-length: 2\r\n\r\n{{}}"
    )
    .into_bytes()
}

fn http2(path: &str) -> Vec<u8> {
    let pseudo =
        [(":method", "POST"), (":scheme", "https"), (":path", path), (":authority", "localhost")];
    let fields = pseudo.into_iter().chain([("content-length", "2")]).chain(SPOOFED);
    let fields: Vec<_> =
        fields.map(|(name, value)| (name.to_lowercase().into(), value.into())).collect();
    frames::request(&fields, b"{}")
}

/// The values of a header in a head.
fn values<'h>(head: &'h str, name: &str) -> Vec<&'h str> {
    let lines = head.lines().filter_map(|line| line.split_once(": "));
    lines.filter(|(other, _)| *other == name).map(|(_, value)| value).collect()
}

/// The proxy's nodes are mocks that record the requests they receive.
#[tokio::test(flavor = "multi_thread")]
async fn proxy_does_not_forward_spoofed_client_headers() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestCa::new(folder.path(), "authority");
    let upstream = Upstream::start(&issuer).await;
    let proxy_config = ProxyConfig {
        folder: folder.path(),
        port: slot.https_port,
        ca: &issuer.ca,
        certificate: issuer.issue("proxy", &proxy_leaf()),
        nodes: upstream.addresses.clone(),
        binary: binary::path(),
    };
    let proxy = Proxy::start(&proxy_config).await;
    // The gateway takes the time from the mock nodes' `Date`, which has whole seconds.
    let start = now_ms() - 2_000;
    // Headers listed in `Connection` are hop-by-hop, but the proxy's own must still arrive.
    for connection in ["keep-alive", "close, rdb-proxy-request, x-request-id"] {
        let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
        raw.send(&http1("/command", connection)).await.unwrap();
        assert_eq!(raw.read_response(RESPONSE_MAX).await.unwrap().status, 200);
    }
    let statuses =
        frames::response_statuses(&proxy.base, &proxy.ca, &http2("/command"), RESPONSE_MAX).await;
    assert_eq!(statuses, Ok(vec![200]));
    let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
    raw.send(&http1(DIES, "close")).await.unwrap();
    assert_eq!(raw.read_response(RESPONSE_MAX).await.unwrap().status, 200);

    let heads = upstream.received();
    assert_eq!(heads.len(), 5, "{heads:#?}");
    let mut names = Vec::new();
    for head in &heads {
        for (name, _) in SPOOFED.map(|(name, value)| (name.to_lowercase(), value)) {
            let left = values(head, &name);
            let ours = ["rdb-proxy-request", "rdb-proxy-repeat", "x-forwarded-for", "forwarded"]
                .contains(&&*name);
            assert!(ours || left.is_empty() || IGNORED.contains(&&*name), "{left:?} in {head}");
        }
        assert_eq!(values(head, "x-forwarded-for"), ["127.0.0.1"], "{head}");
        assert_eq!(values(head, "forwarded"), ["for=unknown"], "{head}");
        let [name] = values(head, "rdb-proxy-request")[..] else { panic!("{head}") };
        let (sent_at, unique) = name.split_once('-').unwrap();
        assert!((start..=now_ms()).contains(&sent_at.parse().unwrap()), "{name}");
        assert_eq!(unique.len(), 32, "{name}");
        let repeated = names.last() == Some(&name);
        let repeat = if repeated { vec!["true"] } else { Vec::new() };
        assert_eq!(values(head, "rdb-proxy-repeat"), repeat, "{head}");
        assert_eq!(values(head, "x-request-id").len(), 1, "{head}");
        names.push(name);
    }
    let unique: BTreeSet<_> = names.iter().collect();
    assert_eq!(unique.len(), 4, "only what died was repeated: {names:?}");
}

/// Sends a request with spoofed proxy headers, and returns the response.
async fn sent(base: &str, ca: &std::path::Path, name: &str, body: &str) -> tests::raw::RawResponse {
    let mut raw = Raw::connect(base, ca).await.unwrap();
    let request = format!(
        "POST /command HTTP/1.1\r\nhost: localhost\r\nrdb-proxy-request: {name}\r\n\
         rdb-proxy-repeat: true\r\nx-forwarded-for: 192.0.2.1\r\nx-client-cert-cn: rdbproxy\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    );
    raw.send(request.as_bytes()).await.unwrap();
    raw.read_response(RESPONSE_MAX).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn client_cannot_impersonate_the_proxy() {
    let cluster =
        Cluster::start_with(tests::Options::default().set("node.open_access", "true")).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let node = cluster.node(0);
    for (key, base) in [("direct", node.client.base()), ("proxied", &proxy.base)] {
        // Both requests carry the same name, as they would if the proxy retried one.
        let name = format!("{}-spoofed", now_ms());
        let append = Command::append("spoofed", key, "x").body.to_string();
        for times in 1..=2 {
            let response = sent(base, &cluster.ca, &name, &append).await;
            assert_eq!(response.status, 200, "{response:?}");
            let row = node.client.ok(&Command::get_key("spoofed", key)).await.triple();
            assert_eq!(row.value, "x".repeat(times), "{key}: a name that is not the proxy's");
        }
        let not_a_time = sent(base, &cluster.ca, "no time", &append).await;
        assert_eq!(not_a_time.status, 200, "{not_a_time:?}");
        let unknown = json!({"action": "append", "payload": {"collection": "spoofed"}}).to_string();
        let rejected = sent(base, &cluster.ca, &name, &unknown).await;
        assert_eq!(rejected.status, 400, "{rejected:?}");
        assert!(rejected.head.contains("rdb-applied: no\r\n"), "{rejected:?}");
    }
}

/// On the gateway's stream, each request carries its own proxy request name.
#[tokio::test(flavor = "multi_thread")]
async fn clients_cannot_open_the_gateways_stream() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    for base in [cluster.node(0).client.base(), &proxy.base] {
        // The proxy sends the first to a node itself; the gateway gets the others, the last
        // of which is too long to share a stream.
        for (kind, bytes) in [("application/grpc", 5), ("text/plain", 5), ("text/plain", 40_000)] {
            let mut raw = Raw::connect(base, &cluster.ca).await.unwrap();
            let head = format!(
                "POST {} HTTP/1.1\r\nhost: localhost\r\nrdb-proxy-request: many\r\n\
                 content-type: {kind}\r\ncontent-length: {bytes}\r\n\r\n",
                server::relayed::PATH
            );
            raw.send(&[head.into_bytes(), vec![0; bytes]].concat()).await.unwrap();
            let response = raw.read_response(RESPONSE_MAX).await.unwrap();
            assert_eq!(response.status, 404, "{kind}, {bytes} bytes, {base}: {response:?}");
        }
    }
}

/// Metrics are internal, so the proxy and the nodes must agree on which path a request names.
#[tokio::test(flavor = "multi_thread")]
async fn no_spelling_of_the_path_leads_through_the_proxy_to_metrics() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let paths = [
        "/metrics",
        "/metrics?",
        "/metrics?a=b",
        "/metrics#",
        "/metrics#a",
        "/metrics/",
        "/metrics;a",
        "/metrics%20",
        "/metrics%00",
        "/metrics%23",
        "//metrics",
        "/./metrics",
        "/a/../metrics",
        "/%6detrics",
        "/%2fmetrics",
        "/METRICS",
        "\\metrics",
        "metrics",
        "https://localhost/metrics",
        "https://localhost//metrics",
        "https://a@localhost:1/metrics",
        "http://localhost?/metrics",
        "HTTPS://localhost/metrics#",
        "*",
    ];
    for path in paths {
        for method in ["GET", "HEAD", "OPTIONS"] {
            let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
            let head = format!(
                "{method} {path} HTTP/1.1\r\nhost: localhost\r\n\
                                connection: close\r\n\r\n"
            );
            raw.send(head.as_bytes()).await.unwrap();
            let text = raw.text(RESPONSE_MAX).await;
            assert!(!text.contains("rdb_build_info"), "{method} {path}: {text}");
            assert!(text.is_empty() || text.starts_with("HTTP/1.1 4"), "{method} {path}: {text}");
        }
        let fields = [(":method", "GET"), (":scheme", "https"), (":path", path)];
        let fields = fields.into_iter().chain([(":authority", "localhost")]);
        let fields: Vec<_> = fields.map(|(name, value)| (name.into(), value.into())).collect();
        let request = frames::request(&fields, b"");
        let received = frames::response_statuses(&proxy.base, &proxy.ca, &request, RESPONSE_MAX)
            .await
            .unwrap();
        // Over HTTP/2, `*` arrives as no path at all, which is the greeting at `/`.
        let is_right = |status: &u16| (400..500).contains(status) || (path, *status) == ("*", 200);
        assert!(received.iter().all(is_right), "{path}: {received:?}");
    }
    let page = cluster.node(0).client.page("/metrics").await.unwrap();
    assert!(page.text().contains("rdb_build_info"), "at a node they are there");
}
