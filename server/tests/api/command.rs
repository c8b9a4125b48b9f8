//! Tests `/command`: rdbv2's acceptance cases R1 to R19, and rdb's extensions.

use api::{GroupId, Unavailable};
use fake::Fault;
use serde_json::{Value, json};

use crate::harness::{Node, Response, start, start_with};

/// `hex(sha256("test", 0, "test1"))`.
const TEST1_KEY: &str = "9bf47d37f697d4ef4723c36977c36fba6efdbac441725c4ddc719194c2bd3019";

fn request(action: &str, payload: Value) -> String {
    json!({ "action": action, "payload": payload }).to_string()
}

fn triple(collection: &str, key: &str, value: &str) -> Value {
    json!({ "collection": collection, "key": key, "value": value })
}

async fn send(node: &Node, action: &str, payload: Value) -> Response {
    node.post(request(action, payload)).await
}

/// Sends a command that must succeed, and returns the response body.
async fn ok(node: &Node, action: &str, payload: Value) -> Value {
    let response = send(node, action, payload).await;
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(response.header("content-type"), Some("application/json"));
    assert_eq!(response.header("rdb-served-by"), Some("n1"));
    response.json()
}

#[tokio::test]
async fn values_without_keys_are_put_read_and_deleted() {
    let node = start().await;
    let member = json!({ "collection": "test", "value": "test1" });
    let whole = triple("test", TEST1_KEY, "test1");
    assert_eq!(ok(&node, "put", member.clone()).await, whole);
    assert_eq!(ok(&node, "put", member.clone()).await, whole);
    assert_eq!(ok(&node, "get", member.clone()).await, whole);
    let nope = json!({ "collection": "test", "value": "nope" });
    assert_eq!(ok(&node, "get", nope).await, triple("test", "", ""));
    let unknown = json!({ "collection": "unknown", "value": "nope" });
    assert_eq!(ok(&node, "get", unknown).await, triple("unknown", "", ""));
    assert!(!node.fake.has_collection("unknown"));
    assert_eq!(ok(&node, "delete", member.clone()).await, whole);
    assert_eq!(ok(&node, "get", member.clone()).await, triple("test", "", ""));
    assert_eq!(ok(&node, "delete", member).await, triple("test", "", ""));
}

#[tokio::test]
async fn bodies_are_bytewise_what_rdbv2_sends() {
    let node = start().await;
    let body = r#"{"action":"get","payload":{"collection":"test","value":"nope"}}"#;
    let response = node.post(body).await;
    assert_eq!(response.text, r#"{"collection":"test","key":"","value":""}"#);
}

#[tokio::test]
async fn a_json_syntax_error_has_line_and_column_on_every_route() {
    let node = start().await;
    for (route, field) in [
        ("POST /command", "detail"),
        ("POST /put", "error"),
        ("POST /v0/kv", "message"),
        ("POST /v1/groups", "detail"),
        ("PUT /v1/auth/roles/app", "detail"),
    ] {
        for (body, position) in [("{\n  x}", "line 2 column 3"), ("\n\n'", "line 3 column 1")] {
            let accept = [("accept", "application/problem+json")];
            let error = node.send(route, &accept, body.as_ref()).await.json();
            let text = error[field].as_str().unwrap();
            assert!(text.starts_with("unable to parse JSON object: "), "{route}: {text}");
            assert!(text.contains(position), "{route}: {text}");
        }
    }
}

#[tokio::test]
async fn collections_are_created_listed_and_dropped() {
    let node = start().await;
    for _ in 0..2 {
        let created = ok(&node, "create collection", json!({ "collection": "c1" })).await;
        assert_eq!(created, triple("c1", "", "created"));
    }
    ok(&node, "put", json!({ "collection": "b, c", "value": "v" })).await;
    let listed = node.post(r#"{"action":"list collections"}"#).await;
    let body = r#"{"collection":"","key":"","value":"b, c, c1","collections":["b, c","c1"]}"#;
    assert_eq!((listed.status, &*listed.text), (200, body));
    for payload in [json!({ "collection": "c1", "value": "x" }), json!({ "collection": "c1" })] {
        assert_eq!(ok(&node, "drop collection", payload).await, triple("c1", "", "dropped"));
    }
    let listed = ok(&node, "list collections", json!({})).await;
    assert_eq!(listed["collections"], json!(["b, c"]));
}

#[tokio::test]
async fn a_collection_is_created_with_the_requested_layout() {
    let node = start().await;
    ok(&node, "create collection", json!({ "collection": "c", "layout": "ordered" })).await;
    assert_eq!(node.get("/v1/collections").await.json()["collections"][0]["layout"], "ordered");
}

#[tokio::test]
async fn a_write_with_a_part_that_its_route_would_ignore_changes_nothing() {
    let node = start().await;
    let put = request("put", json!({ "collection": "c", "key": "k", "value": "v" }));
    let date = "Thu, 01 Jan 1970 00:00:00 GMT";
    for (route, header, body) in [
        ("POST /command", Some(("if-match", "\"9\"")), &*put),
        ("POST /command", Some(("if-none-match", "*")), &put),
        ("PUT /v1/collections/c", Some(("if-none-match", "*")), ""),
        ("PUT /v1/kv/c/k", Some(("if-unmodified-since", date)), "v"),
        ("DELETE /v1/kv/c/k", None, r#"{"if_version":9}"#),
        ("POST /put", Some(("if-match", "*")), r#"{"key":"k","val":1}"#),
        ("POST /put", None, r#"{"key":"k","val":1,"ttl":5}"#),
        ("POST /v0/kv", None, r#"{"key":"aw==","ttl":5}"#),
        ("POST /v0/kv?ttl_ms=5", None, r#"{"key":"aw=="}"#),
        ("POST /v1/snapshots?dry_run", None, ""),
        ("POST /v1/txn/c", None, r#"{"then":[{"delete":{"start":"a","end":null}}]}"#),
        ("POST /v1/txn/c", None, r#"{"then":[{"put":{"key":"k","value":"","ttl_ms": null}}]}"#),
        ("POST /v1/txn/c", None, r#"{"then":[{"increment":{"key":"k","by":null}}]}"#),
    ] {
        let response = node.send(route, header.as_slice(), body.as_bytes()).await;
        assert_eq!(response.status, 400, "{route} {header:?} {body}: {response:?}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_range_is_in_the_order_of_values() {
    let node = start().await;
    for value in ["b", "a", "c", "\u{fc}"] {
        ok(&node, "put", json!({ "collection": "test", "value": value })).await;
    }
    let range = ok(&node, "range", json!({ "collection": "test", "value": "b" })).await;
    let entries = range["entries"].as_array().unwrap();
    let values: Vec<_> = entries.iter().map(|entry| &entry["value"]).collect();
    assert_eq!(values, ["b", "c", "\u{fc}"]);
    assert_eq!(range["entries"][0]["collection"], "test");
    assert_eq!(range["entries"][0]["key"].as_str().unwrap().len(), 64);
    assert_eq!((&range["collection"], &range["key"]), (&json!("test"), &json!("")));
    assert_eq!(range.get("cursor"), None);
}

#[tokio::test]
async fn invalid_commands_get_400_and_change_nothing() {
    let node = start().await;
    let bodies = [
        "{}",
        "null",
        "{",
        r#"{"action":"fly","payload":{"collection":"c","value":"v"}}"#,
        r#"{"action":"put","payload":{"collection":"","value":"v"}}"#,
        r#"{"action":"put","payload":{"collection":"c","value":""}}"#,
        r#"{"action":"put","payload":{"value":"v"}}"#,
        r#"{"action":"put","payload":{"collection":"c","value":7}}"#,
    ];
    for body in bodies {
        let response = node.post(body).await;
        assert_eq!(response.status, 400, "{body}: {response:?}");
        assert_eq!(response.header("content-type"), Some("text/plain; charset=utf-8"));
        assert_eq!(response.header("rdb-applied"), Some("no"));
        assert!(!response.text.ends_with('\n'));
    }
    assert_eq!(node.fake.calls(), 0);
    ok(&node, "put", json!({ "collection": "c", "value": "v" })).await;
}

#[tokio::test]
async fn large_values_and_rdbv2s_internal_names_are_accepted() {
    let node = start().await;
    let value = "v".repeat(32_769);
    ok(&node, "put", json!({ "collection": "test", "value": value })).await;
    for name in ["collection", "index", "test_index"] {
        ok(&node, "put", json!({ "collection": name, "value": "v" })).await;
        ok(&node, "drop collection", json!({ "collection": name })).await;
    }
    let got = ok(&node, "get", json!({ "collection": "test", "value": value })).await;
    assert_eq!(got["value"], value);
}

#[tokio::test]
async fn command_rejects_other_methods_with_405() {
    let node = start().await;
    for method in ["GET", "PUT", "DELETE", "OPTIONS", "PATCH", "BREW"] {
        let method = reqwest::Method::from_bytes(method.as_bytes()).unwrap();
        let request = node.http.request(method, node.url("/command"));
        let response = Response::read(request.send().await.unwrap()).await;
        assert_eq!((response.status, &*response.text), (405, "http method not allowed"));
        assert_eq!(response.header("allow"), Some("POST"));
    }
}

#[tokio::test]
async fn a_command_without_a_leader_fails_with_that_reason() {
    let node = start().await;
    node.fake.plan([Fault::Fail(Unavailable::NoLeader { group: GroupId(3) }.into())]);
    let response = send(&node, "put", json!({ "collection": "c", "value": "v" })).await;
    assert_eq!(response.status, 503);
    assert!(response.text.starts_with("no leader available"), "{}", response.text);
    assert_eq!(response.header("retry-after"), Some("1"));
    assert_eq!(response.header("rdb-applied"), Some("no"));
}

#[tokio::test]
async fn rows_have_keys_and_versions() {
    let node = start().await;
    let row = json!({ "collection": "c", "key": "k", "value": "1" });
    let response = send(&node, "put", row.clone()).await;
    assert_eq!((response.status, response.json()), (200, row.clone()));
    assert_eq!(response.header("rdb-version"), Some("1"));
    assert_eq!(response.header("rdb-group"), Some("1"));
    assert_eq!(response.header("rdb-leader"), Some("rdb_replica_3"));
    let shard: u16 = response.header("rdb-shard").unwrap().parse().unwrap();
    assert_eq!(shard, api::shard::for_key("c", b"k").0);
    let key = json!({ "collection": "c", "key": "k" });
    let response = send(&node, "get", key.clone()).await;
    assert_eq!((response.json(), response.header("rdb-version")), (row.clone(), Some("1")));
    let more = json!({ "collection": "c", "key": "k", "value": "2" });
    assert_eq!(ok(&node, "append", more).await["value"], "12");
    let response = send(&node, "delete", key.clone()).await;
    assert_eq!(response.json()["value"], "12");
    let response = send(&node, "get", key.clone()).await;
    assert_eq!((response.json(), response.header("rdb-version")), (triple("c", "", ""), Some("0")));
    assert_eq!(ok(&node, "delete", key).await, triple("c", "", ""));
}

#[tokio::test]
async fn a_condition_that_fails_shows_the_present_row() {
    let node = start().await;
    let cas = |value: &str, expected: Value| {
        let mut payload = json!({ "collection": "c", "key": "k", "value": value });
        payload["expected"] = expected;
        payload
    };
    let response = send(&node, "cas", cas("1", json!("0"))).await;
    assert_eq!((response.status, response.json()), (409, triple("c", "", "")));
    assert_eq!(response.header("rdb-version"), Some("0"));
    assert_eq!(response.header("content-type"), Some("application/json"));
    ok(&node, "cas", cas("1", Value::Null)).await;
    let response = send(&node, "cas", cas("2", Value::Null)).await;
    assert_eq!((response.status, response.json()), (409, triple("c", "k", "1")));
    assert_eq!(response.header("rdb-version"), Some("1"));
    assert_eq!(response.header("rdb-applied"), Some("no"));
    ok(&node, "cas", cas("2", json!("1"))).await;
    let put = json!({ "collection": "c", "key": "k", "value": "3", "if_version": 1 });
    assert_eq!(send(&node, "put", put).await.status, 409);
    let delete = json!({ "collection": "c", "key": "k", "if_version": 2 });
    assert_eq!(ok(&node, "delete", delete).await["value"], "2");
}

#[tokio::test]
async fn long_lists_come_in_pages() {
    let node = start().await;
    for n in 0..5 {
        let row = json!({ "collection": "c", "key": format!("k{n}"), "value": "same" });
        ok(&node, "put", row).await;
    }
    let scans = [("range", json!({ "key": "" })), ("find", json!({ "value": "same" }))];
    for (action, start) in scans {
        let mut keys = Vec::new();
        let mut cursor = Value::Null;
        loop {
            let mut payload = json!({ "collection": "c", "limit": 2, "cursor": cursor });
            payload.as_object_mut().unwrap().extend(start.as_object().unwrap().clone());
            let page = ok(&node, action, payload).await;
            let entries = page["entries"].as_array().unwrap();
            keys.extend(entries.iter().map(|entry| entry["key"].as_str().unwrap().to_owned()));
            match page.get("cursor") {
                Some(next) => cursor = next.clone(),
                None => break,
            }
        }
        assert_eq!(keys, ["k0", "k1", "k2", "k3", "k4"], "{action}");
    }
    let response = send(&node, "range", json!({ "collection": "c", "cursor": "elsewhere" })).await;
    assert_eq!(response.status, 400, "{response:?}");
}

#[tokio::test]
async fn other_bytes_under_the_key_of_a_value_are_a_conflict() {
    let node = start().await;
    node.fake.plant("test", TEST1_KEY.as_bytes(), b"else");
    for action in ["put", "get", "delete"] {
        let response = send(&node, action, json!({ "collection": "test", "value": "test1" })).await;
        assert_eq!(response.status, 409, "{action}");
        assert!(response.text.starts_with("other bytes are stored"), "{action}: {}", response.text);
    }
}

#[tokio::test]
async fn rows_that_are_no_text_are_not_shown_as_text() {
    let node = start().await;
    node.fake.plant("c", b"k", b"\xff");
    let get = send(&node, "get", json!({ "collection": "c", "key": "k" })).await;
    let range = send(&node, "range", json!({ "collection": "c" })).await;
    for response in [get, range] {
        assert_eq!(response.status, 409);
        assert!(response.text.contains("not UTF-8"), "{}", response.text);
    }
}

#[tokio::test]
async fn a_write_that_happened_is_no_failure_because_its_bytes_are_no_text() {
    let node = start().await;
    node.fake.plant("c", b"k", b"\xff");
    let mismatch = json!({ "collection": "c", "key": "k", "value": "v", "if_version": 0 });
    let append = json!({ "collection": "c", "key": "k", "value": "v" });
    let delete = json!({ "collection": "c", "key": "k" });
    let cases = [("put", mismatch, 409), ("append", append, 200), ("delete", delete, 200)];
    for (action, payload, status) in cases {
        let response = send(&node, action, payload).await;
        assert_eq!((response.status, response.json()), (status, triple("c", "k", "")), "{action}");
        assert_eq!(response.header("rdb-value"), Some("not-text"), "{action}");
    }
    assert_eq!(node.fake.value("c", b"k"), None);
}

#[tokio::test]
async fn any_text_reads_back_as_it_was_written() {
    let node = start().await;
    for text in ["\u{0}", "a\u{0}b", "\u{fc}\u{1f600}", "\"\\/\n\t", "\u{2028}<&>", " "] {
        let row = json!({ "collection": text, "key": text, "value": text });
        assert_eq!(ok(&node, "put", row.clone()).await, row);
        let key = json!({ "collection": text, "key": text });
        assert_eq!(ok(&node, "get", key).await, row, "{text:?}");
        assert_eq!(node.fake.value(text, text.as_bytes()).unwrap(), text);
    }
}

#[tokio::test]
async fn a_key_makes_retries_one_request() {
    let node = start().await;
    let key = [("Idempotency-Key", "order-1")];
    let append =
        |value: &str| request("append", json!({ "collection": "c", "key": "k", "value": value }));
    let first = node.post_with(append("x"), &key).await;
    let again = node.post_with(append("x"), &key).await;
    assert_eq!(first.text, again.text);
    assert_eq!(first.header("rdb-replay"), None);
    assert_eq!(again.header("rdb-replay"), Some("true"));
    assert_eq!(node.fake.value("c", b"k").unwrap(), "x");
    let other = node.post_with(append("y"), &key).await;
    assert_eq!((other.status, other.header("rdb-applied")), (422, Some("no")));
    let long = [("Idempotency-Key", "order-2")];
    node.post_with(append(&"x".repeat(2000)), &long).await;
    let again = node.post_with(append(&"x".repeat(2000)), &long).await;
    assert_eq!(again.json()["value"], "");
    assert_eq!(again.header("rdb-replay-value"), Some("omitted"));
}

#[tokio::test]
async fn consistency_is_linearizable_unless_stale_is_requested() {
    use api::service::Consistency::{Linearizable, Stale};
    let node = start().await;
    let get = |more: &str| {
        format!(r#"{{"action":"get","payload":{{"collection":"c","key":"k"{more}}}}}"#)
    };
    let cases = [
        ("", "", Linearizable),
        ("", "?consistency=stale", Stale),
        (r#","consistency":"stale""#, "", Stale),
        (r#","consistency":"linearizable""#, "", Linearizable),
    ];
    for (field, query, expected) in cases {
        let url = node.url(&format!("/command{query}"));
        let response = node.http.post(url).body(get(field)).send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(*node.fake.last_consistency.lock(), Some(expected), "{field} {query}");
    }
    for query in [
        "?if_version=1",
        "?consistency=weak",
        "?consistency",
        "?consistency=stale&consistency=weak",
    ] {
        let url = node.url(&format!("/command{query}"));
        assert_eq!(node.http.post(url).body(get("")).send().await.unwrap().status(), 400);
    }
}

#[tokio::test]
async fn a_web_page_of_another_host_writes_only_where_it_may() {
    let put = r#"{"action":"put","payload":{"collection":"c","key":"k","value":"v"}}"#;
    let page = [("origin", "https://evil.example"), ("content-type", "text/plain")];
    let node = start().await;
    let rejected = node.post_with(put, &page).await;
    assert_eq!((rejected.status, rejected.header("rdb-error")), (403, Some("foreign_origin")));
    assert_eq!((rejected.header("rdb-applied"), node.fake.calls()), (Some("no"), 0));
    let own = node.url("");
    assert_eq!(node.post_with(put, &[("origin", own.trim_end_matches('/'))]).await.status, 200);
    let node = start_with(|options| options.allowed_origins = vec!["*".to_owned()]).await;
    assert_eq!(node.post_with(put, &page).await.status, 200);
}

#[tokio::test]
async fn a_compressed_body_is_rejected_as_one() {
    let node = start().await;
    for route in ["POST /command", "PUT /v1/kv/c/k", "POST /put", "POST /v0/kv", "POST /v1/groups"]
    {
        let response = node.send(route, &[("content-encoding", "gzip")], b"\x1f\x8b\x08\0").await;
        assert_eq!((response.status, response.header("accept-encoding")), (415, Some("identity")));
        assert!(response.text.contains("the body is compressed"), "{route}: {}", response.text);
    }
}

#[tokio::test]
async fn a_transfer_coding_that_would_stay_in_the_value_is_rejected() {
    let node = start().await;
    let request = "PUT /v1/kv/c/k HTTP/1.1\r\nhost: localhost\r\n\
                   transfer-encoding: gzip, chunked\r\n\r\n\
                   1\r\nv\r\n0\r\n\r\n";
    let response = node.raw(request.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert_eq!(node.fake.calls(), 0);
}
