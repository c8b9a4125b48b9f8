//! Tests the permissions for transactions, counts, watches, leases and locks.

use api::row::LeaseId;
use api::txn::{OpResult, TxnResults};
use fake::Received;
use serde_json::json;

use crate::auth::{by, closed, revoke, rules};
use crate::coordination::script;
use crate::watch::{Lines, progress};

#[tokio::test]
async fn a_transaction_needs_the_permissions_of_both_branches_and_shows_no_other_value() {
    let node = closed(rules("write", &["a/"])).await;
    for (body, missing) in [
        (json!({"compare": [{"key": "a/1", "version": 0}]}), "read"),
        (json!({"else": [{"txn": {"else": [{"put": {"key": "b", "value": ""}}]}}]}), "write"),
        (json!({"then": [{"put": {"key": "a/1", "value": "", "previous": true}}]}), "read"),
        (json!({"then": [{"delete": {"start": "a/", "end": "a1"}}]}), "write"),
        (json!({"then": [{"delete": {"prefix": "a/", "previous": true}}]}), "read"),
        (json!({"then": [{"get": {"key": "a/1"}}]}), "read"),
        (json!({"compare": [{"key": "a/1", "number": 0}]}), "read"),
        (json!({"then": [{"push": {"key": "a", "values": [""]}}]}), "write"),
        (json!({"then": [{"update": {"key": "b", "ttl_ms": 1}}]}), "write"),
    ] {
        let problem = by("app", &node, "POST /v1/txn/c", &body.to_string()).await.json();
        assert_eq!([&problem["code"], &problem["missing"]], ["forbidden", missing], "{body}");
    }
    assert_eq!(by("app", &node, "POST /v1/txn/other", "{}").await.status, 403);
    assert_eq!(node.fake.calls(), 0);

    let results = vec![OpResult::Written { value: Some("777".into()), previous: None }; 2];
    script(&node, vec![OpResult::Txn(TxnResults { succeeded: true, results })]);
    let writes = json!([{"increment": {"key": "a/1"}}, {"push": {"key": "a/2", "values": [""]}}]);
    let body = json!({"then": [{"txn": {"then": writes}}]});
    let response = by("app", &node, "POST /v1/txn/c", &body.to_string()).await.json();
    assert_eq!(response["results"][0]["results"], json!([{"version": 8}, {"version": 8}]));
}

#[tokio::test]
async fn counts_and_watches_must_be_wholly_permitted() {
    let node = closed(rules("read", &["a", "b"])).await;
    for (range, status) in [("start=a1&end=c", 200), ("start=a", 403), ("prefix=", 403)] {
        for line in [format!("GET /v1/kv/c?count&{range}"), format!("HEAD /v1/watch/c?{range}")] {
            assert_eq!(by("app", &node, &line, "").await.status, status, "{line}");
        }
    }
    node.fake.received.lock().clear();
    for token in ["app", "admin"] {
        Lines::of(node.http.get(node.url("/v1/watch/c?key=a")).bearer_auth(token)).await;
    }
    let received = node.fake.received.lock();
    let may_enable = |it: &Received| matches!(it, Received::Watch(it) if it.may_enable_history);
    assert_eq!(Vec::from_iter(received.iter().map(may_enable)), [false, true]);
}

#[tokio::test]
async fn a_list_of_several_prefixes_stays_at_one_revision() {
    let node = closed(rules("read", &["a", "b"])).await;
    by("admin", &node, "PUT /v1/collections/c", r#"{"layout":"ordered"}"#).await;
    node.fake.plant("c", b"a", b"v");
    let first = by("app", &node, "GET /v1/kv/c?limit=1", "").await.json();
    node.fake.plant("c", b"b", b"v");
    let line = format!("GET /v1/kv/c?cursor={}", first["cursor"].as_str().unwrap());
    assert_eq!(by("app", &node, &line, "").await.json()["revision"], 1);
    assert_eq!(*node.fake.last_revision.lock(), Some(1));
}

#[tokio::test]
async fn a_snapshot_or_a_hash_needs_read_on_the_whole_store() {
    for rules in [rules("read", &["a"]), rules("write", &[""])] {
        let node = closed(rules).await;
        by("admin", &node, "PUT /v1/collections/c", r#"{"layout":"ordered"}"#).await;
        for path in ["/v3/maintenance/snapshot", "/v3/maintenance/hashkv"] {
            let request = node.http.post(node.url(path)).header("rdb-collection", "c").body("{}");
            assert_eq!(request.bearer_auth("app").send().await.unwrap().status(), 403, "{path}");
        }
    }
}

#[tokio::test]
async fn snapshots_count_against_a_share_and_end_with_their_token() {
    let node = closed(rules("read", &[""])).await;
    let request = || {
        let request = node.http.post(node.url("/v3/maintenance/snapshot"));
        request.header("rdb-collection", "c").bearer_auth("app").body("{}")
    };
    let mut first = request().send().await.unwrap();
    let second = request().send().await.unwrap();
    assert_eq!([first.status(), second.status()], [200, 200]);
    assert_eq!(request().send().await.unwrap().status(), 429);
    revoke(&node);
    // The fake's snapshot has no end of its own.
    while let Ok(Some(_)) = first.chunk().await {}
}

#[tokio::test]
async fn a_revoked_token_ends_a_watch() {
    let node = closed(rules("read", &[""])).await;
    let watch = node.fake.next_watch();
    watch.send(Ok(progress("1"))).unwrap();
    let request = node.http.get(node.url("/v1/watch/c?format=ndjson")).bearer_auth("app");
    let mut lines = Lines::of(request).await;
    assert_eq!(lines.json().await["cursor"], "1");
    revoke(&node);
    watch.send(Ok(progress("2"))).unwrap();
    assert_eq!(lines.json().await["error"]["code"], "unknown_token");
    assert_eq!(lines.next().await, None);
}

#[tokio::test]
async fn a_lease_is_used_only_by_its_role_or_with_write_on_the_whole_collection() {
    let rule =
        |prefix, allow: &[&str]| json!({"collection": "c", "prefix": prefix, "allow": allow});
    let roles = json!({"rules": [rule("a/", &["read", "write"]), rule("w/", &["write"])]});
    let node = closed(roles).await;
    for token in ["app", "admin"] {
        assert_eq!(by(token, &node, "POST /v1/leases/c?ttl_ms=2000", "").await.status, 201);
    }
    let own = LeaseId::new(1).unwrap();
    node.fake.script.lock().leases.get_mut(&own).unwrap().keys = vec!["a/1".into(), "w/1".into()];
    assert_eq!(by("app", &node, "GET /v1/leases/c/1", "").await.json()["keys"], json!(["a/1"]));
    let listed = by("app", &node, "GET /v1/leases/c", "").await.json();
    assert_eq!(listed["leases"].as_array().unwrap().len(), 1);
    assert_eq!(by("admin", &node, "POST /v1/leases/c/1/renew", "").await.status, 200);
    assert_eq!(by("app", &node, "POST /v1/locks/c/w?lease=1", "").await.json()["missing"], "read");
    for (line, body) in [
        ("GET /v1/leases/c/ID", ""),
        ("POST /v1/leases/c/ID/renew", ""),
        ("PUT /v1/kv/c/a/1?lease=ID", ""),
        ("POST /v1/txn/c", r#"{"else":[{"put":{"key":"a/1","value":"","lease":"ID"}}]}"#),
        ("POST /v1/locks/c/a?lease=ID", ""),
        ("DELETE /v1/locks/c/a?lease=ID", ""),
        ("DELETE /v1/leases/c/ID", ""),
    ] {
        for (id, is_own) in [("2", false), ("1", true)] {
            let response = by("app", &node, &line.replace("ID", id), &body.replace("ID", id)).await;
            let is_expected = if is_own { response.status < 300 } else { response.status == 403 };
            assert!(is_expected, "{line} with {id}: {response:?}");
        }
    }
    // The lease is gone, but a retry must reach the service to get its first result.
    node.fake.received.lock().clear();
    by("app", &node, "DELETE /v1/leases/c/1", "").await;
    assert_eq!(*node.fake.received.lock(), [Received::Revoke("c".into(), own)]);
}
