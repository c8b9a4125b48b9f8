//! Tests requests from web pages of other origins.

use api::auth::{Change, TokenHash};
use fake::Received;

use crate::harness::{Node, start_with};

const APP: &str = "https://app.example";

async fn start() -> Node {
    start_with(|options| options.allowed_origins = vec![format!("{APP}:443")]).await
}

#[tokio::test]
async fn an_allowed_page_passes_the_preflight_and_reads_responses_and_errors() {
    let node = start().await;
    node.fake.grant(&Change::Enable { hash: TokenHash::of("admin"), closed: true }).unwrap();
    let preflight = [
        ("origin", APP),
        ("access-control-request-method", "PUT"),
        ("access-control-request-headers", "authorization,idempotency-key"),
    ];
    let response = node.send("OPTIONS /v1/kv/c/k", &preflight, b"").await;
    let allowed = ["origin", "methods", "headers"]
        .map(|what| response.header(&format!("access-control-allow-{what}")));
    assert_eq!((response.status, allowed), (204, preflight.map(|(_, value)| Some(value))));
    for (line, token, status) in [
        ("PUT /v1/kv/c/k", "Bearer admin", 204),
        ("GET /v1/kv/c/k", "Bearer admin", 200),
        ("GET /v1/kv/c/k", "Bearer wrong", 401),
        ("GET /nowhere", "Bearer admin", 404),
    ] {
        let response = node.send(line, &[("origin", APP), ("authorization", token)], b"").await;
        assert_eq!(response.status, status, "{line}");
        assert_eq!(response.header("access-control-allow-origin"), Some(APP), "{line}");
        assert_eq!(response.header("access-control-expose-headers"), Some("*"), "{line}");
        assert_eq!(response.header("access-control-allow-credentials"), None, "{line}");
        assert_eq!(response.header("vary"), Some("Origin"), "{line}");
    }
}

#[tokio::test]
async fn a_foreign_page_writes_nowhere_and_reads_nothing() {
    let node = start().await;
    let page = [("origin", "https://other.example"), ("access-control-request-method", "PUT")];
    for line in [
        "OPTIONS /v1/kv/c/k",
        "POST /v1/kv/c/k?op=increment",
        "POST /put",
        "POST /v0/kv",
        "POST /v1/snapshots",
        "POST /rdb.v1.Kv/Stream",
        "POST /dkv.v0.KVStore/Put",
        "POST /grpc.health.v1.Health/Check",
    ] {
        let response = node.send(line, &page, b"").await;
        assert_eq!(response.status_and_code(), (403, "foreign_origin"), "{line}");
        assert_eq!(response.header("access-control-allow-origin"), None, "{line}");
    }
    assert_eq!(node.fake.calls(), 0);
    let read = node.send("GET /v1/kv/c", &page, b"").await;
    assert_eq!(read.header("access-control-allow-origin"), None);
    assert_eq!(read.header("vary"), Some("Origin"));
}

#[tokio::test]
async fn neither_a_foreign_page_nor_a_head_request_enables_history() {
    let node = start().await;
    for (method, headers, may_enable) in [
        ("GET", &[][..], true),
        ("GET", &[("sec-fetch-site", "same-origin")], true),
        ("GET", &[("sec-fetch-site", "cross-site"), ("origin", APP)], true),
        ("GET", &[("sec-fetch-site", "cross-site")], false),
        ("GET", &[("sec-fetch-site", "same-site")], false),
        ("GET", &[("origin", "https://other.example")], false),
        ("GET", &[("origin", "null")], false),
        ("HEAD", &[], false),
    ] {
        node.fake.next_watch().send(Err(api::service::RequestError::Dropped)).unwrap();
        node.send(&format!("{method} /v1/watch/c"), headers, b"").await;
        let Some(Received::Watch(request)) = node.fake.received.lock().pop() else { panic!() };
        assert_eq!(request.may_enable_history, may_enable, "{method} {headers:?}");
    }
}
