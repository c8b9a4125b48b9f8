//! Tests what `/v1/top`, `/v1/slow` and `/v1/log` show, and to whom.

use std::time::Duration;

use api::auth::Enforcement;
use api::service::Transacted;
use api::txn::OpResult;
use fake::Fault;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

use crate::auth::{by, closed, rules};
use crate::grpc::{append, client, written};
use crate::harness::{Node, read_until, start, start_with};

const THRESHOLD: Duration = Duration::from_millis(1);
const SLOW: Fault = Fault::Slow(THRESHOLD);

async fn start_sensitive() -> Node {
    start_with(|options| options.log.slow_request = THRESHOLD).await
}

async fn report(node: &Node, route: &str) -> Value {
    let response = by("admin", node, &format!("GET /v1/{route}"), "").await;
    response.json()["nodes"][0]["report"].take()
}

/// Returns the named fields of each entry as a line, in sorted order.
fn lines(entries: &Value, fields: &str) -> Vec<String> {
    let line = |entry: &Value| {
        let values: Vec<_> = fields.split(' ').map(|field| entry[field].to_string()).collect();
        values.join(" ").replace('"', "")
    };
    let mut lines: Vec<_> = entries.as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

fn script_txn(node: &Node, result: OpResult) {
    let results = Some(vec![result]);
    let done = Transacted { succeeded: true, revision: 1, results, replay: false, route: None };
    node.fake.script.lock().txns.push_back(done);
}

#[tokio::test]
async fn slow_requests_of_every_api_are_listed_with_their_keys() {
    let node = start_sensitive().await;
    node.fake.plan([SLOW; 6]);
    node.send("PUT /v1/kv/c/%FF", &[], b"value").await;
    node.post(r#"{"action":"get","payload":{"collection":"c","key":"missing"}}"#).await;
    let stream = client(&node).await.stream(futures::stream::iter([append(1, 0)])).await;
    let mut responses = stream.unwrap().into_inner();
    let _greeting = responses.message().await;
    written(&mut responses).await;
    node.get("/v1/kv/c?prefix=k").await;
    // Both pages belong to one request.
    for more in [true, false] {
        let rows = vec![api::row::Row { key: "b".into(), ..Default::default() }];
        script_txn(&node, OpResult::Read { rows, more });
    }
    node.send("POST /v3/kv/range", &[], br#"{"key":"YQ==","range_end":"AA=="}"#).await;

    let slow = report(&node, "slow").await;
    let expected = [
        "1 rest put ok c /w== null base64 1 0",
        "2 command get ok c missing null text 0 0",
        "3 grpc append ok c k null text 1 1",
        "4 rest range ok c k l text 1 2",
        "5 etcd range ok etcd a  text 2 2",
    ];
    let fields = "id api op code collection key end encoding rows bytes_out";
    assert_eq!(lines(&slow["requests"], fields), expected);
    assert_eq!(slow["requests"][0]["id"], 5);
}

#[tokio::test]
async fn no_report_has_a_value_or_a_key_that_is_derived_from_one() {
    let node = start_sensitive().await;
    let actions = ["put", "get", "find", "range", "delete"];
    node.fake.plan([SLOW; 6]);
    for action in actions {
        let command = json!({"action": action, "payload": {"collection": "c", "value": "secret"}});
        assert_eq!(node.post(command.to_string()).await.status, 200, "{action}");
    }
    script_txn(&node, OpResult::Written { value: None, previous: None });
    let row = json!({"key": "k", "value": "secret"});
    let txn = json!({"compare": [row], "then": [{"put": row}]}).to_string();
    node.send("POST /v1/txn/c", &[("idempotency-key", "secret")], txn.as_bytes()).await;

    let (slow, top) = (report(&node, "slow").await, report(&node, "top").await);
    let expected = ["delete null", "find null", "get null", "put null", "range null", "txn k"];
    assert_eq!(lines(&slow["requests"], "op key"), expected);
    assert_eq!(lines(&top["keys"], "key"), ["k"]);
    assert!(!format!("{slow}{top}").contains("secret"));
}

#[tokio::test]
async fn rejected_requests_count_as_errors_and_monitoring_does_not_count() {
    let node = closed(rules("read", &["a"])).await;
    for (token, line) in [
        ("app", "GET /v1/kv/c/a"),
        ("app", "GET /v1/kv/c/b"),
        ("app", "POST /v1/txn/c"),
        ("unknown", "GET /v1/kv/c/a"),
        ("admin", "GET /v1/status"),
    ] {
        by(token, &node, line, if line.starts_with("POST") { "not JSON" } else { "" }).await;
    }

    let usage = &report(&node, "top").await["usage"];
    let expected = ["c get 2 1", "null null 1 1", "null txn 1 1"];
    assert_eq!(lines(usage, "collection op requests errors"), expected);
    assert_eq!(lines(usage, "principal address")[0], "null 127.0.0.1");
    assert!(lines(usage, "principal")[1].starts_with("token:"));
}

#[tokio::test]
async fn a_request_counts_after_its_client_has_left() {
    let node = start_sensitive().await;
    node.fake.plan([Fault::Held]);
    let mut socket = node.connect().await;
    socket.write_all(b"GET /v1/kv/c/k HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    while node.fake.calls() == 0 {
        sleep(THRESHOLD).await;
    }
    sleep(THRESHOLD).await;
    drop(socket);

    let listed = async {
        while lines(&report(&node, "slow").await["requests"], "key code") != ["k client_gone"] {
            sleep(THRESHOLD).await;
        }
    };
    timeout(Duration::from_secs(60), listed).await.unwrap();
}

#[tokio::test]
async fn waiting_for_a_lock_takes_no_time() {
    let node = start_sensitive().await;
    node.fake.plan([SLOW]);
    assert_eq!(node.send("POST /v1/locks/c/a?wait=true&ttl_ms=5000", &[], b"").await.status, 200);

    let usage = &report(&node, "top").await["usage"];
    assert_eq!(lines(usage, "op requests duration_ms"), ["lock 1 0.0"]);
    assert_eq!(report(&node, "slow").await["requests"], json!([]));
}

#[tokio::test]
async fn the_events_of_an_open_watch_count_for_its_client() {
    let node = start().await;
    let feed = node.fake.next_watch();
    let mut socket = node.connect().await;
    crate::etcd::advance(&feed, 3, &[2, 3]);
    socket.write_all(b"GET /v1/watch/c HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    read_until(&mut socket, r#""version":3"#).await;

    let usage = &report(&node, "top").await["usage"];
    assert_eq!(lines(usage, "collection op requests errors rows bytes_out"), ["c watch 1 0 2 2"]);
}

#[tokio::test]
async fn a_node_that_has_not_found_its_cluster_shows_no_keys() {
    let node = start().await;
    *node.fake.enforcement.lock() = Some(Enforcement::Unknown);
    for line in ["GET /v1/top", "GET /v1/slow", "GET /v1/log", "PUT /v1/log"] {
        assert_eq!(node.send(line, &[], b"{}").await.status, 503, "{line}");
    }
}

#[tokio::test]
async fn an_invalid_override_changes_nothing_and_an_empty_one_resets() {
    let node = start().await;
    for (body, status, threshold_ms) in [
        (r#"{"slow_request_ms":50,"for_ms":3600000}"#, 200, 50),
        (r#"{"level":"debug","for_ms":3600001}"#, 400, 50),
        (r#"{"level":"debug","for_ms":0}"#, 400, 50),
        (r#"{"level":"h2=trace"}"#, 400, 50),
        (r#"{"slow":1}"#, 400, 50),
        ("{}", 200, 500),
    ] {
        assert_eq!(node.send("PUT /v1/log", &[], body.as_bytes()).await.status, status, "{body}");
        let log = report(&node, "log").await;
        assert_eq!(log["slow_request_ms"], threshold_ms, "{body}");
        assert_eq!(log["remaining_ms"].is_null(), body == "{}");
    }
}
