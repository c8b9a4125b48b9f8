//! Tests which requests the proxy retries on another node after a node fails to serve them.

use std::path::Path;
use std::time::Duration;

use tests::Protocol;
use tests::binary;
use tests::ca::TestCa;
use tests::deadline::until;
use tests::frames;
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};
use tests::raw::Raw;
use tests::slot::Slot;
use tests::upstream::{DIES, KILLS, REJECTS, STALLS, Upstream};

const STARTS_MAX: Duration = Duration::from_secs(30);
const RESPONSE_MAX: Duration = Duration::from_secs(20);

/// Starts a proxy in front of mock nodes. `misplace` may alter the addresses that the proxy gets.
async fn begin(folder: &Path, slot: &Slot, misplace: fn(&mut [String])) -> (Proxy, Upstream) {
    begin_before(folder, slot, misplace, true).await
}

async fn begin_before(
    folder: &Path,
    slot: &Slot,
    misplace: fn(&mut [String]),
    trusts_proxy: bool,
) -> (Proxy, Upstream) {
    let issuer = TestCa::new(folder, "authority");
    let upstream = Upstream::start_as(&issuer, trusts_proxy).await;
    let mut nodes = upstream.addresses.clone();
    misplace(&mut nodes);
    let certificate = issuer.issue("proxy", &proxy_leaf());
    let (port, ca, binary) = (slot.https_port, &issuer.ca, binary::path());
    let proxy_config = ProxyConfig { folder, port, ca, certificate, nodes, binary };
    let proxy = Proxy::begin(&proxy_config);
    until("the proxy to listen", STARTS_MAX, async || {
        Raw::connect(&proxy.base, &proxy.ca).await.map(drop)
    })
    .await;
    (proxy, upstream)
}

async fn served(proxy: &Proxy, path: &str, body: impl Into<String>) {
    let response = proxy.client(Protocol::Http1).request("POST", path, body.into()).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}\n{}", proxy.log());
}

/// Makes a gRPC call whose node dies after receiving it. Returns the head of the response.
async fn called(proxy: &Proxy, name: &str) -> String {
    let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
    let head = format!(
        "POST /rdb.v1.Kv/{name} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/grpc\r\n\
         te: trailers\r\nx-do: {DIES}\r\ntransfer-encoding: chunked\r\n\r\n\
         5\r\n\0\0\0\0\0\r\n0\r\n\r\n"
    );
    raw.send(head.as_bytes()).await.unwrap();
    let response = raw.read_response(RESPONSE_MAX).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}\n{}", proxy.log());
    response.head
}

/// The request has no content length.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_retries_a_grpc_call_after_a_crash() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    let head = called(&proxy, "Append").await;
    assert!(!head.contains("grpc-status"), "{head}");
    assert_eq!(upstream.received().len(), 2, "retried once");
}

/// Such a node ignores request ids, so a retry would execute a write a second time.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_does_not_use_a_node_that_does_not_accept_it_as_a_proxy() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin_before(folder.path(), &slot, |_| (), false).await;

    let response = proxy.client(Protocol::Http1).request("POST", DIES, String::new()).await;
    assert_eq!(response.unwrap().status, 503, "{}", proxy.log());
    assert_eq!(upstream.received(), [""; 0]);
    until("the gateway to log the cause", STARTS_MAX, async || {
        let log = proxy.log();
        if log.contains("https.client_ca") { Ok(()) } else { Err(log) }
    })
    .await;
}

/// The stream is not retried. Nor may the client get `REFUSED_STREAM`, which means that no server
/// saw the stream: HTTP/2 libraries would reopen it and resend everything.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_does_not_retry_the_stream_of_an_unnamed_client() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    let fields = [
        (":method", "POST"),
        (":scheme", "https"),
        (":path", "/rdb.v1.Kv/Stream"),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        ("x-do", DIES),
    ];
    let fields: Vec<_> = fields.map(|(name, value)| (name.into(), value.into())).into();
    let request = frames::request(&fields, b"\0\0\0\0\0");
    let statuses = frames::response_statuses(&proxy.base, &proxy.ca, &request, RESPONSE_MAX).await;
    assert_eq!(statuses, Ok(vec![200]), "{}", proxy.log());
    assert_eq!(upstream.received().len(), 1);
}

/// Covers bodies up to the largest that the gateway buffers.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_retries_small_and_large_bodies_after_a_crash() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    for (n, length) in [2, 20_000, 1 << 20].into_iter().enumerate() {
        served(&proxy, DIES, "x".repeat(length)).await;
        assert_eq!(upstream.received().len(), 2 * (n + 1), "{length} bytes are sent once more");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_retries_a_request_that_waits_on_a_stalled_node() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;

    for length in [2, 100_000] {
        served(&proxy, STALLS, "x".repeat(length)).await;
    }

    let heads = upstream.received();
    let repeats = Vec::from_iter(heads.iter().map(|head| head.contains("rdb-proxy-repeat")));
    assert_eq!(repeats, [false, true, false, true]);
}

/// The gateway has no copy of the body to resend. The next request reaches the other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_reports_unknown_for_a_body_too_large_to_retry() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    let client = proxy.client(Protocol::Http1);
    let response = client.request("POST", DIES, "x".repeat((1 << 20) + 1)).await.unwrap();
    assert_eq!((response.status, response.header("rdb-applied")), (502, "unknown"), "{response:?}");
    assert_eq!(upstream.received().len(), 1);
    served(&proxy, "/command", "{}").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_stops_retrying_after_three_nodes_crash() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    let response = proxy.client(Protocol::Http1).request("POST", KILLS, "{}").await.unwrap();
    assert_eq!((response.status, response.header("rdb-applied")), (502, "unknown"), "{response:?}");
    assert_eq!(upstream.received().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateways_errors_have_the_format_of_their_route_and_log_no_key() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let unreachable = |nodes: &mut [String]| nodes.fill("127.0.0.1:1".to_owned());
    let (proxy, _upstream) = begin(folder.path(), &slot, unreachable).await;
    let client = proxy.client(Protocol::Http2);
    let (row, query, ravel, dkv, unknown) = tokio::join!(
        client.request("GET", "/v1/kv/s3cret/s3cret", ""),
        client.request("GET", "/v1/kv/c?prefix=s3cret", ""),
        client.request("GET", "/get?key=s3cret", ""),
        client.request("GET", "/v0/kv/key/s3cret", ""),
        client.request("GET", "/s3cret/s3cret", ""),
    );
    let responses = [row, query, ravel, dkv, unknown].map(Result::unwrap);
    for response in &responses {
        assert_eq!((response.status, response.header("rdb-error")), (503, "no_node"));
    }
    let [row, _, ravel, dkv, unknown] = responses;
    assert_eq!(row.header("content-type"), "application/problem+json");
    assert_eq!([&row.json()["code"], &row.json()["applied"]], ["no_node", "no"]);
    assert_eq!(ravel.json()["error"], unknown.text());
    assert_eq!(dkv.json()["code"], 14);
    until("a log line for each", RESPONSE_MAX, async || {
        let log = proxy.log();
        if log.matches(" GET ").count() == 5 { Ok(()) } else { Err(log) }
    })
    .await;
    let log = proxy.log();
    assert!(log.contains(" GET /v1/kv\n") && !log.contains("s3cret"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_reports_not_applied_if_no_node_is_reachable() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let unreachable = |nodes: &mut [String]| nodes.fill("127.0.0.1:1".to_owned());
    let (proxy, _upstream) = begin(folder.path(), &slot, unreachable).await;
    let response = proxy.client(Protocol::Http1).request("POST", "/command", "{}").await.unwrap();
    assert_eq!((response.status, response.header("rdb-applied")), (503, "no"), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_retries_only_rejections_that_are_specific_to_a_node() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let (proxy, upstream) = begin(folder.path(), &slot, |_| ()).await;
    let client = proxy.client(Protocol::Http1);

    let specific = ["not_ready", "proxy_clock", "rights_old"].map(|code| (code, 200, 2));
    let common = ["rate_limited", "busy", "no_space"].map(|code| (code, 503, 1));
    for (code, status, attempts) in specific.into_iter().chain(common) {
        let before = upstream.received().len();
        let response = client.request("POST", &format!("{REJECTS}{code}"), "{}".to_owned()).await;
        assert_eq!(response.unwrap().status, status, "{code}\n{}", proxy.log());
        assert_eq!(upstream.received().len() - before, attempts, "{code}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_does_not_avoid_the_only_node_that_serves() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let others_down = |nodes: &mut [String]| nodes[1..].fill("127.0.0.1:1".to_owned());
    let (proxy, upstream) = begin(folder.path(), &slot, others_down).await;

    served(&proxy, &format!("{REJECTS}not_ready"), "{}").await;
    assert_eq!(upstream.received().len(), 2, "retried once");
    assert!(!proxy.log().contains("avoiding a node"), "{}", proxy.log());
}

/// Two restarted containers may swap addresses before the proxy's DNS lookup reflects that. The
/// node at such an address then presents another node's certificate.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_serves_requests_when_nodes_have_swapped_addresses() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let swap = |nodes: &mut [String]| {
        nodes.swap(0, 1);
        nodes.swap(2, 3);
    };
    let (proxy, _upstream) = begin(folder.path(), &slot, swap).await;
    for _ in 0..10 {
        served(&proxy, "/command", "{}").await;
    }
}
