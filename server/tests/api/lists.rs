//! Tests lists with a delimiter or without values, lists of locks, and the end of the audit log.

use api::query::{Lock, LockFilter, LockPage};
use api::row::{KeyRange, LeaseId, Lineage, Row};
use api::wire::kv;
use fake::Received;
use serde_json::{Value, json};

use crate::auth::{by, closed, rules};
use crate::grpc::client;
use crate::harness::start;

#[tokio::test]
async fn keys_are_grouped_by_the_delimiter_in_rest_and_grpc() {
    let node = start().await;
    for key in [&b"a/1"[..], b"a/b/1", b"a/b/2", b"a/\xff/1", b"z"] {
        node.fake.plant("c", key, b"v");
    }
    let row = json!({"key": "a/1", "value": "", "encoding": "text", "version": 1});
    let prefixes = [("a/b/", "text"), ("YS//Lw==", "base64")]
        .map(|(prefix, encoding)| json!({"prefix": prefix, "encoding": encoding}));
    let path = "/v1/kv/c?prefix=a/&delimiter=/&keys_only";
    assert_eq!(node.get(path).await.json(), json!({"rows": [row], "prefixes": prefixes}));
    let text = node.get(&format!("{path}&format=ndjson")).await.text;
    let lines = Vec::from_iter(text.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
    assert_eq!(lines, [&prefixes[..], &[row]].concat());
    let plain = node.get("/v1/kv/c?delimiter=").await.json();
    assert_eq!((&plain["rows"][4]["value"], plain.get("prefixes")), (&json!("v"), None));

    let range =
        kv::RangeRequest { collection: "c".into(), delimiter: "/".into(), ..<_>::default() };
    let page = client(&node).await.range(range).await.unwrap().into_inner();
    assert_eq!((page.prefixes, page.rows.len()), (vec!["a/".into()], 1));
    assert_eq!(page.rows[0].value, "v");

    let long = format!("delimiter={}", "x".repeat(1_537));
    for query in ["count&delimiter=/", "count&keys_only", &long] {
        assert_eq!(node.get(&format!("/v1/kv/c?{query}")).await.status, 400, "{query}");
    }
}

#[tokio::test]
async fn a_common_prefix_is_listed_once_and_only_if_the_principal_may_read_below_it() {
    let node = closed(rules("read", &["a/1/", "a/2/", "a/3/", "b/1/", "c"])).await;
    for key in ["a/0/x", "a/2/x", "a/2/y", "a/3/x", "b/0/x", "c", "c/x", "d/x"] {
        node.fake.plant("c", key.as_ref(), b"v");
    }
    for (prefix, expected) in [("", &["a/", "c", "c/"][..]), ("a/", &["a/2/", "a/3/"]), ("d", &[])]
    {
        for limit in 1..=4 {
            let (mut names, mut cursor) = (Vec::new(), Some(String::new()));
            while let Some(at) = cursor {
                let line =
                    format!("GET /v1/kv/c?delimiter=/&prefix={prefix}&limit={limit}&cursor={at}");
                let page = by("app", &node, &line, "").await.json();
                for (list, field) in [("rows", "key"), ("prefixes", "prefix")] {
                    let items = page[list].as_array().unwrap().iter();
                    names.extend(items.map(|it| it[field].as_str().unwrap().to_owned()));
                }
                cursor = page["cursor"].as_str().map(str::to_owned);
            }
            names.sort();
            assert_eq!(names, expected, "{prefix} by {limit}");
        }
    }
}

#[tokio::test]
async fn locks_are_listed_in_pages_within_the_prefixes_that_the_principal_may_read() {
    let node = closed(rules("read", &["b/", "a/"])).await;
    let row = |key: &'static str, created, lease| {
        let lineage = Some(Lineage { created, writes: 1, lease: LeaseId::new(lease) });
        Row { key: key.into(), lineage, ..Row::default() }
    };
    let (holder, queue) = (row("a/1", 7, 1), vec![row("a/x", 8, 0)]);
    let locks = vec![Lock { name: "a".into(), holder, queue, waiting: 1 }];
    node.fake.script.lock().locks = LockPage { locks, more: true };
    let lock = json!({
        "name": "a", "encoding": "text", "waiting": 1,
        "holder": {"key": "a/1", "encoding": "text", "lease": "0000000000000001", "created": 7},
        "queue": [{"key": "a/x", "encoding": "text", "lease": null, "created": 8}],
    });
    let page = by("app", &node, "GET /v1/locks/c?prefix=a&cursor=61", "").await.json();
    assert_eq!(page, json!({"locks": [lock], "cursor": "61"}));
    let names = KeyRange { start: "a\0".into(), end: Some("b".into()) };
    let filter = LockFilter { names, readable: vec!["a/".into(), "b/".into()], limit: 100 };
    assert_eq!(*node.fake.received.lock(), [Received::ListLocks("c".to_owned(), filter)]);
    for (path, expected) in [("other", (403, "forbidden")), ("c?cursor=x", (400, "bad_cursor"))] {
        let response = by("app", &node, &format!("GET /v1/locks/{path}"), "").await;
        assert_eq!(response.status_and_code(), expected);
    }
}

#[tokio::test]
async fn the_audit_log_can_be_read_from_its_end() {
    let node = closed(json!({})).await;
    for role in ["a", "b", "c"] {
        by("admin", &node, &format!("PUT /v1/auth/roles/{role}"), "{}").await;
    }
    assert_eq!(by("admin", &node, "GET /v1/auth/audit?last=1", "").await.json()["number"], 3);
    assert_eq!(by("admin", &node, "GET /v1/auth/audit?last=1&after=1", "").await.status, 400);
}
