//! Tests that bulk work blocks no urgent request, and that work ends with its credentials.

use std::sync::Arc;
use std::time::Duration;

use api::ShardId;
use api::auth::{Change, TokenHash};
use api::service::{Row, WatchMessage};
use api::watch::{Event, EventKind};
use fake::Fault;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tonic::Code;

use crate::auth::{by, closed, revoke, rules};
use crate::clock::simulate_time;
use crate::grpc::client;
use crate::harness::{Node, read_until, start_with};
use crate::watch::progress;

const ENDLESS_BODY: &str = "Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n";

/// Sends the head of a request.
async fn begin(node: &Node, token: &str, line: &str, headers: &str) -> TcpStream {
    let mut socket = node.connect().await;
    let common = format!("Host: localhost\r\nRdb-Collection: c\r\nAuthorization: Bearer {token}");
    let head = format!("{line} HTTP/1.1\r\n{common}\r\n{headers}\r\n");
    socket.write_all(head.as_bytes()).await.unwrap();
    socket
}

/// Starts a read that lasts until its socket is dropped.
async fn slow_read(node: &Node, token: &str) -> TcpStream {
    let calls = node.fake.calls();
    node.fake.plan(vec![Fault::Slow(Duration::from_secs(60))]);
    let socket = begin(node, token, "GET /v1/kv/c/k", "").await;
    while node.fake.calls() == calls {
        sleep(Duration::from_millis(1)).await;
    }
    socket
}

async fn grant(node: &Node) -> String {
    let granted = by("app", node, "POST /v1/leases/c?ttl_ms=9000", "").await.json();
    granted["lease"].as_str().unwrap().to_owned()
}

async fn assert_renews(node: &Node, lease: &str) {
    assert_eq!(by("app", node, &format!("POST /v1/leases/c/{lease}/renew"), "").await.status, 200);
    let body = json!({"ID": i64::from_str_radix(lease, 16).unwrap()}).to_string();
    let headers = [("authorization", "app"), ("rdb-collection", "c")];
    let renewed = node.send("POST /v3/lease/keepalive", &headers, body.as_ref()).await;
    assert_eq!(renewed.json()["result"]["TTL"], "9", "{renewed:?}");
}

#[tokio::test]
async fn renewals_and_monitoring_pass_while_reads_and_watches_fill_the_node() {
    let node = start_with(|options| {
        options.requests_max = 1;
        options.watches_max = 1;
    })
    .await;
    let lease = grant(&node).await;
    let mut watch = begin(&node, "app", "POST /v3/watch", ENDLESS_BODY).await;
    read_until(&mut watch, "200 OK").await;
    let _read = slow_read(&node, "app").await;
    assert_eq!(node.get("/v1/kv/c/k").await.status_and_code(), (429, "busy"));
    assert_renews(&node, &lease).await;
    assert_eq!(node.get("/v1/stats").await.status, 200);
}

#[tokio::test]
async fn a_principal_over_its_byte_rate_still_renews() {
    let mut role = rules("write", &[""]);
    role["limits"] = json!({"bytes_per_second": 1});
    let node = closed(role).await;
    let lease = grant(&node).await;
    for status in [204, 429] {
        assert_eq!(by("app", &node, "PUT /v1/kv/c/k", &"v".repeat(999)).await.status, status);
    }
    assert_renews(&node, &lease).await;
}

#[tokio::test]
async fn the_tokens_of_one_role_leave_room_for_other_roles() {
    let node = start_with(|options| options.requests_max = 10).await;
    node.fake.grant(&Change::Enable { hash: TokenHash::of("admin"), closed: false }).unwrap();
    let mut reads = Vec::new();
    for number in 0..8 {
        let token = format!("token{number}");
        let hash = TokenHash::of(&token);
        let create = Change::CreateToken { hash, role: "admin".into(), name: None, ttl_ms: None };
        node.fake.grant(&create).unwrap();
        reads.push(slow_read(&node, &token).await);
    }
    assert_eq!(by("admin", &node, "GET /v1/kv/c", "").await.status_and_code(), (429, "over_share"));
    assert_eq!(node.get("/v1/kv/c").await.status, 200);
}

#[tokio::test]
async fn idle_streams_and_slow_requests_end_with_their_token() {
    let node = closed(rules("admin", &[""])).await;
    let mut request = tonic::Request::new(futures::stream::pending());
    request.metadata_mut().insert("authorization", "Bearer app".parse().unwrap());
    let mut responses = client(&node).await.stream(request).await.unwrap().into_inner();
    let mut open = vec![(slow_read(&node, "app").await, "unknown_token")];
    for (line, error) in [
        ("POST /v3/watch", "invalid auth token"),
        ("POST /v3/lease/keepalive", "invalid auth token"),
        ("PUT /v1/kv/c/k", "unknown_token"),
    ] {
        let mut socket = begin(&node, "app", line, ENDLESS_BODY).await;
        assert!(!read_until(&mut socket, "\r\n\r\n").await.starts_with("HTTP/1.1 4"), "{line}");
        open.push((socket, error));
    }
    revoke(&node);
    for (mut socket, error) in open {
        assert!(read_until(&mut socket, error).await.contains(error));
    }
    let end = loop {
        match responses.message().await {
            Ok(message) => assert!(message.unwrap().answers.is_empty()),
            Err(status) => break status,
        }
    };
    assert_eq!(end.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn uploads_without_credentials_get_little_memory() {
    let node = closed(rules("write", &[""])).await;
    let start = format!(r#"{{"name":"{}"#, "a".repeat(2 << 20));
    let mut uploads = Vec::new();
    for _ in 0..3 {
        let length = "Content-Length: 3000000\r\n";
        let mut socket = begin(&node, "", "POST /v3/auth/authenticate", length).await;
        let _may_be_rejected = socket.write_all(start.as_bytes()).await;
        uploads.push(Box::pin(async move { read_until(&mut socket, "}").await }));
    }
    let (rejected, _, _unfinished) = futures::future::select_all(uploads).await;
    assert!(rejected.starts_with("HTTP/1.1 429"), "{rejected}");
    assert_eq!(by("app", &node, "PUT /v1/kv/c/k", &"v".repeat(1 << 20)).await.status, 204);
}

#[tokio::test]
async fn an_unread_watch_ends_with_its_token() {
    simulate_time();
    let node = closed(rules("read", &[""])).await;
    let feed = node.fake.next_watch();
    let row = Row { key: "k".into(), value: vec![b'v'; 1 << 20].into(), ..Row::default() };
    let event = Arc::new(Event {
        shard: ShardId(0),
        kind: EventKind::Put,
        row,
        previous: None,
        time_ms: 0,
        author: None,
    });
    for _ in 0..64 {
        feed.send(Ok(WatchMessage { events: vec![Arc::clone(&event)], ..progress("8") })).unwrap();
    }
    let mut socket = begin(&node, "app", "GET /v1/watch/c", "").await;
    read_until(&mut socket, "vvv").await;
    // The node fills the socket's buffers meanwhile.
    sleep(Duration::from_secs(1)).await;
    revoke(&node);
    let before_the_stall_timeout = Duration::from_secs(25);
    tokio::time::timeout(before_the_stall_timeout, feed.closed()).await.unwrap();
}
