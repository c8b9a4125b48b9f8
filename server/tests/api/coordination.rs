//! Tests the HTTP routes for TTLs, collections, counts, transactions, leases and locks.

use api::row::{KeyRange, LeaseId, Lifetime, Lineage, Row};
use api::service::{Holder, LockLease, RequestError, Transacted};
use api::txn::{Compare, Keep, OpResult, Operand, RangeRead, Relation, Txn, TxnOp, TxnResults};
use api::{Condition, Operation};
use fake::{Fault, Received};
use serde_json::{Value, json};

use crate::harness::{Node, Response, start};

const LEASE: &str = "0000000000000001";

async fn send(node: &Node, line: &str, body: &str) -> Response {
    node.send(line, &[], body.as_ref()).await
}

pub(crate) fn row(key: &'static [u8], value: &'static [u8], version: u64) -> Row {
    Row { key: key.into(), value: value.into(), version, ..Row::default() }
}

/// Makes the next transaction succeed with these results at revision 8.
pub(crate) fn script(node: &Node, results: Vec<OpResult>) {
    let results = Some(results);
    let done = Transacted { succeeded: true, revision: 8, results, replay: false, route: None };
    node.fake.script.lock().txns.push_back(done);
}

#[tokio::test]
async fn a_lifetime_is_echoed_by_a_write_and_reported_by_reads() {
    let node = start().await;
    let put = send(&node, "PUT /v1/kv/c/a?ttl_ms=500", "1").await;
    assert_eq!((put.status, put.header("rdb-ttl-ms")), (204, Some("500")));
    let command = |action, payload: Value| {
        node.post(json!({"action": action, "payload": payload}).to_string())
    };
    let bound = command("increment", json!({"collection": "c", "key": "b", "lease": "1"})).await;
    assert_eq!((bound.status, bound.header("rdb-lease")), (200, Some(LEASE)));
    let failed = node.send("PUT /v1/kv/c/a?ttl_ms=9", &[("if-none-match", "*")], b"2").await;
    assert_eq!((failed.status, failed.header("rdb-ttl-ms")), (412, None));

    let names = ["rdb-ttl-ms", "rdb-lease", "rdb-created", "rdb-writes"];
    let read = node.get("/v1/kv/c/a").await;
    assert_eq!(names.map(|name| read.header(name)), [Some("500"), None, None, None]);
    let read = command("get", json!({"collection": "c", "key": "b"})).await;
    assert_eq!(names.map(|name| read.header(name)), [None, Some(LEASE), Some("2"), Some("1")]);
    assert_eq!(read.json(), json!({"collection": "c", "key": "b", "value": "1"}));
    let rows = json!([
        {"key": "a", "value": "1", "encoding": "text", "version": 1, "ttl_ms": 500},
        {"key": "b", "value": "1", "encoding": "text", "version": 2, "lease": LEASE,
            "created": 2, "writes": 1},
    ]);
    assert_eq!(node.get("/v1/kv/c").await.json(), json!({"rows": rows}));
    let page = command("range", json!({"collection": "c", "key": ""})).await.json();
    assert_eq!(page["entries"][0]["ttl_ms"], 500);
    assert_eq!(page["entries"][1]["lease"], LEASE);
}

#[tokio::test]
async fn collections_are_created_changed_described_and_dropped() {
    let node = start().await;
    let ordered = json!({"name": "o", "layout": "ordered"});
    let created = send(&node, "PUT /v1/collections/o", r#"{"layout":"ordered"}"#).await;
    assert_eq!((created.status, created.json()), (201, ordered.clone()));
    let again = send(&node, "PUT /v1/collections/o", "").await;
    assert_eq!((again.status, again.json()), (200, ordered.clone()));
    let other = send(&node, "PUT /v1/collections/o", r#"{"layout":"hashed"}"#).await;
    assert_eq!(other.status_and_code(), (409, "layout_mismatch"));
    assert_eq!(node.get("/v1/collections").await.json(), json!({"collections": [ordered]}));

    assert_eq!(send(&node, "PUT /v1/collections/h", "").await.status, 201);
    for (name, history, expected) in [
        ("h", json!({"max_bytes": 9}), json!({"max_bytes": 9, "max_age_ms": 3_600_000})),
        ("h", json!({"max_age_ms": null}), json!({"max_bytes": 1 << 30, "max_age_ms": null})),
        ("h", json!(null), json!(null)),
        ("o", json!({"max_bytes": 9}), json!({"max_bytes": 9, "max_age_ms": null})),
    ] {
        let (path, body) = (format!("/v1/collections/{name}"), json!({"history": history}));
        assert_eq!(send(&node, &format!("PATCH {path}"), &body.to_string()).await.status, 204);
        assert_eq!(node.get(&path).await.json()["history"], expected);
    }
    node.fake.plant("o", b"k", b"vv");
    let described = json!({"name": "o", "layout": "ordered", "rows": 1, "bytes": 3,
        "history": {"max_bytes": 9, "max_age_ms": null}, "history_bytes": 0,
        "revision": 1, "oldest_revision": 1, "leases": 0});
    assert_eq!(node.get("/v1/collections/o").await.json(), described);
    assert_eq!(
        send(&node, "POST /v1/collections/o/compact", r#"{"revision":7}"#).await.status,
        204
    );
    assert_eq!(*node.fake.received.lock(), [Received::Compact("o".into(), 7)]);
    assert_eq!(send(&node, "DELETE /v1/collections/o", "").await.status, 204);
    assert_eq!(node.get("/v1/collections/o").await.status_and_code(), (404, "no_such_collection"));
}

#[tokio::test]
async fn reads_and_counts_take_a_revision() {
    let node = start().await;
    send(&node, "PUT /v1/collections/c", r#"{"layout":"ordered"}"#).await;
    for key in [b"a1", b"a2", b"b1"] {
        node.fake.plant("c", key, b"v");
    }
    let counted = node.get("/v1/kv/c?count=true&prefix=a").await.json();
    assert_eq!(counted, json!({"count": 2, "revision": 3}));
    assert_eq!(node.get("/v1/kv/other?count").await.json(), json!({"count": 0}));
    let page = node.get("/v1/kv/c?revision=2").await;
    assert_eq!((&page.json()["revision"], page.header("rdb-revision")), (&json!(2), Some("2")));
    node.get("/v1/kv/c/a1?revision=1").await;
    assert_eq!(*node.fake.last_revision.lock(), Some(1));
    node.fake.plan([Fault::Fail(RequestError::Compacted { oldest: Some(2) })]);
    let gone = node.get("/v1/kv/c/a1?revision=1").await;
    assert_eq!(gone.status_and_code(), (410, "compacted"));
    assert_eq!(gone.json()["oldest_revision"], 2);
}

#[tokio::test]
async fn a_transaction_is_parsed() {
    let node = start().await;
    let body = json!({
        "compare": [{"key": "a", "lease": null}, {"start": "b", "value": "x", "op": ">="}],
        "then": [{"put": {"key": "/w==", "value": "", "encoding": "base64", "ttl_ms": 5}}],
        "else": [{"txn": {"then": [{"range": {}}, {"delete": {"prefix": "[", "previous": true}}]}}],
    });
    let response = send(&node, "POST /v1/txn/c", &body.to_string()).await.json();
    assert_eq!(response, json!({"succeeded": true, "revision": 0, "results_omitted": true}));

    let (key, value) = (vec![0xff].into(), "".into());
    let operation = Operation::Put { key, value, condition: Condition::Always };
    let all = RangeRead { range: <_>::default(), revision: None, limit: 1000, keys_only: false };
    let delete = TxnOp::Delete { range: KeyRange::prefix("[".into()), previous: true };
    let compare = |range, relation, operand| Compare { range, relation, operand };
    let from_b = KeyRange { start: "b".into(), end: None };
    let expected = Txn {
        compare: vec![
            compare(KeyRange::key("a".into()), Relation::Equal, Operand::Lease(None)),
            compare(from_b, Relation::GreaterOrEqual, Operand::Value("x".into())),
        ],
        then: vec![TxnOp::Write {
            operation,
            lifetime: Lifetime::Ttl(5),
            keep: Keep::NOTHING,
            previous: false,
        }],
        otherwise: vec![TxnOp::Txn(Txn { then: vec![TxnOp::Read(all), delete], ..<_>::default() })],
    };
    let Some(Received::Txn(received)) = node.fake.received.lock().pop() else { panic!() };
    assert_eq!(*received.txn(), expected);
}

#[tokio::test]
async fn each_result_has_the_shape_of_its_operation() {
    let node = start().await;
    let lineage = Some(Lineage { created: 2, writes: 3, lease: None });
    let binary = Row { lineage, ..row(b"k", b"\xff", 7) };
    let deleted = || OpResult::Deleted { count: 0, previous: Vec::new() };
    let results = vec![
        OpResult::Read { rows: Vec::new(), more: false },
        OpResult::Read { rows: vec![binary], more: true },
        OpResult::Written { value: None, previous: Some(row(b"p", b"0", 1)) },
        OpResult::Written { value: Some("1".into()), previous: None },
        deleted(),
        OpResult::Txn(TxnResults { succeeded: false, results: vec![deleted()] }),
    ];
    script(&node, results);
    let body = json!({"then": [
        {"get": {"key": "k"}},
        {"range": {"key": "k", "limit": 1}},
        {"put": {"key": "p", "value": "1", "previous": true}},
        {"increment": {"key": "i"}},
        {"delete": {"key": "d"}},
        {"txn": {"else": [{"delete": {"key": "d", "previous": true}}]}},
    ]});
    let expected = json!({"succeeded": true, "revision": 8, "results": [
        {"row": null},
        {"more": true, "rows": [{"key": "aw==", "value": "/w==", "encoding": "base64",
            "version": 7, "created": 2, "writes": 3}]},
        {"version": 8, "previous": {"key": "p", "value": "0", "encoding": "text", "version": 1}},
        {"version": 8, "value": "1", "encoding": "text"},
        {"deleted": 0},
        {"succeeded": false, "results": [{"deleted": 0, "previous": []}]},
    ]});
    assert_eq!(send(&node, "POST /v1/txn/c", &body.to_string()).await.json(), expected);
}

#[tokio::test]
async fn an_invalid_transaction_is_explained_and_goes_no_further() {
    let node = start().await;
    let put = json!({"put": {"key": "a", "value": ""}});
    let push = |count| json!({"push": {"key": "a", "values": vec!["]"; count]}});
    let deep = (0..8).fold(json!({}), |inner, _| json!({"then": [{"txn": inner}]}));
    let large = json!({"put": {"key": "a", "value": "x".repeat((1 << 20) + 1)}});
    for (body, code, hint) in [
        (json!({"if": 1}), "bad_request", "unknown field `if`"),
        (json!({"then": [{"txn": []}]}), "bad_request", "only compare, then, else and values"),
        (json!({"success": []}), "bad_request", "not `success`"),
        (json!({"then": [{"get": {"key": 1}}]}), "bad_request", "then[0].get.key: invalid type"),
        (json!({"then": [put, {"delete": {}}]}), "bad_request", "then[1]: the range is missing"),
        (json!({"else": [{"range": {"key": "a", "end": "b"}}]}), "bad_request", "ambiguous"),
        (json!({"compare": [{"key": "a"}]}), "bad_request", "compare[0]: give exactly one"),
        (json!({"compare": [{"key": "a", "writes": 1, "lease": null}]}), "bad_request", "one of"),
        (json!({"compare": [{"key": "a", "writes": 1, "op": "=="}]}), "bad_request", "op is"),
        (json!({"then": [{"get": {"key": "?", "encoding": "base64"}}]}), "bad_request", "base64"),
        (json!({"compare": vec![json!({}); 4000]}), "bad_request", "at most 1000"),
        (json!({"compare": [{"key": "a", "number": "1"}]}), "bad_request", "number: invalid type"),
        (json!({"then": [{"update": {"key": "a"}}]}), "bad_request", "give value, ttl_ms or"),
        (json!({"then": [push(0)]}), "bad_request", "at least one value"),
        (json!({"then": [push(600)], "else": [push(600)]}), "bad_request", "at most 1000"),
        (json!({"then": [push(1), put]}), "duplicate_key", "twice"),
        (deep, "bad_request", "nest at most 8"),
        (json!({"then": [put, put]}), "duplicate_key", "twice"),
        (json!({"then": [large]}), "too_large", "at most 1048576 bytes"),
    ] {
        let problem = send(&node, "POST /v1/txn/c", &body.to_string()).await.json();
        assert_eq!(problem["code"], code, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(hint), "{problem}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn invalid_requests_go_no_further() {
    let node = start().await;
    let long_name = format!("POST /v1/locks/c/{}?ttl_ms=2000", "n".repeat(1520));
    for (line, body) in [
        ("PUT /v1/kv/c/k?ttl_ms=0", ""),
        ("PUT /v1/kv/c/k?ttl_ms=1&lease=1", ""),
        ("PUT /v1/kv/c/k?lease=0", ""),
        ("DELETE /v1/kv/c/k?ttl_ms=1", ""),
        ("GET /v1/kv/c?count=true&limit=1", ""),
        ("PUT /v1/collections/c", r#"{"layout":"sorted"}"#),
        ("PUT /v1/collections/c", r#"{"history":{"max_bytes":0}}"#),
        ("PATCH /v1/collections/c", "{}"),
        ("POST /v1/collections/c/compact", "{}"),
        ("GET /v1/watch/c?key=a&prefix=b", ""),
        ("GET /v1/watch/c?key=", ""),
        ("GET /v1/watch/c?format=xml", ""),
        ("POST /v1/leases/c", ""),
        ("POST /v1/leases/c?ttl_ms=1999", ""),
        ("POST /v1/leases/c/xyz/renew", ""),
        ("POST /v1/locks/c/n", ""),
        ("POST /v1/locks/c/n?ttl_ms=1999", ""),
        ("POST /v1/locks/c/?ttl_ms=2000", ""),
        (&long_name, ""),
        ("DELETE /v1/locks/c/n", ""),
        ("GET /v1/locks/c/n?format=ndjson", ""),
    ] {
        assert_eq!(send(&node, line, body).await.json()["code"], "bad_request", "{line}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_lease_is_granted_renewed_read_and_revoked() {
    let node = start().await;
    let lease = json!({"lease": LEASE, "ttl_ms": 2000});
    let granted = send(&node, "POST /v1/leases/c?ttl_ms=2000", "").await;
    assert_eq!((granted.status, granted.json()), (201, lease.clone()));
    let renewed = send(&node, "POST /v1/leases/c/1/renew", "").await;
    assert_eq!((renewed.status, renewed.json()), (200, lease));
    let mut listed = json!({"lease": LEASE, "ttl_ms": 2000, "remaining_ms": 2000, "rows": 0});
    assert_eq!(node.get("/v1/leases/c").await.json(), json!({"leases": [listed]}));
    for lease in node.fake.script.lock().leases.values_mut() {
        lease.keys = vec!["k".into(), vec![0xff].into()];
    }
    (listed["keys"], listed["encoding"]) = (json!(["aw==", "/w=="]), json!("base64"));
    assert_eq!(node.get(&format!("/v1/leases/c/{LEASE}")).await.json(), listed);
    assert_eq!(send(&node, "DELETE /v1/leases/c/1", "").await.status, 204);
    assert_eq!(node.get("/v1/leases/c/1").await.status_and_code(), (404, "no_such_lease"));
}

#[tokio::test]
async fn a_lock_is_queued_for_taken_read_and_released() {
    let node = start().await;
    node.fake.script.lock().tokens.extend([None, Some(12)]);
    let key = format!("a/b/{LEASE}");
    let mut state = json!({"lease": LEASE, "ttl_ms": 2000, "key": key, "encoding": "text"});
    let queued = send(&node, "POST /v1/locks/c/a/%62?ttl_ms=2000&wait=true", "me").await;
    assert_eq!((queued.status, queued.json()), (202, state.clone()));
    let Some(Received::Lock(request)) = node.fake.received.lock().pop() else { panic!() };
    assert!(request.wait && request.value == "me" && matches!(request.lease, LockLease::New(_)));
    state["token"] = 12.into();
    let held = send(&node, "POST /v1/locks/c/a/b?lease=1", "").await;
    assert_eq!((held.status, held.json()), (200, state));
    node.fake.plan([Fault::Fail(RequestError::Locked)]);
    let locked = send(&node, "POST /v1/locks/c/a/b?ttl_ms=2000", "").await;
    assert_eq!(locked.status_and_code(), (409, "locked"));

    assert_eq!(node.get("/v1/locks/c/a/b").await.status_and_code(), (404, "not_found"));
    let holder = Holder { key: "k".into(), lease: LeaseId::new(1), value: "me".into(), token: 12 };
    node.fake.script.lock().holder = Some(holder);
    let holder =
        json!({"key": "k", "value": "me", "encoding": "text", "lease": LEASE, "token": 12});
    assert_eq!(node.get("/v1/locks/c/a/b").await.json(), holder);
    assert_eq!(send(&node, "DELETE /v1/locks/c/a/b?lease=1", "").await.status, 204);
    assert!(matches!(node.fake.received.lock().last(), Some(Received::Unlock(..))));
}

#[tokio::test]
async fn a_body_or_a_null_that_would_be_ignored_is_rejected() {
    let node = crate::harness::start().await;
    for (line, body) in [
        ("DELETE /v1/collections/c", r#"{"prefix":"a/"}"#),
        ("POST /v1/leases/c?ttl_ms=9000", r#"{"id":7}"#),
        ("POST /v1/leases/c/7/renew", r#"{"ttl_ms":9000}"#),
        ("DELETE /v1/leases/c/7", r#"{"keep_rows":true}"#),
        ("DELETE /v1/locks/c/l?lease=7", r#"{"token":3}"#),
        ("PUT /v1/collections/c", r#"{"history":{"max_bytes":null}}"#),
    ] {
        let response = node.send(line, &[], body.as_ref()).await;
        assert_eq!(response.status_and_code(), (400, "bad_request"), "{line}");
    }
}
