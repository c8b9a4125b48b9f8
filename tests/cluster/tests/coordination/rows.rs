//! Tests TTLs, transactions and reads of past revisions.

use std::time::Duration;

use api::limits::KEY_BYTES_MAX;
use client::collections::Layout;
use client::txn::{Compare, Op, OpResult, Relation, Txn};
use client::{Client, Expected, Keys};
use serde_json::Value;

use super::{LONG, one_node, wait_gone};

#[tokio::test(flavor = "multi_thread")]
async fn rows_expire_and_keep_their_ttl_through_an_export() {
    let (cluster, client) = one_node().await;
    let (brief, long) = (client.with_ttl(Duration::from_millis(300)), client.with_ttl(LONG));
    let ttl = async |collection, key| client.kv(collection).get(key).await.unwrap().unwrap().ttl;

    // A rate limiter: only the first increment sets the TTL, and the count restarts after it.
    long.kv("rates").increment("alice", 1).await.unwrap();
    assert_eq!(brief.kv("rates").increment("alice", 1).await.unwrap().value, Some(2));
    assert!(ttl("rates", "alice").await.unwrap() > LONG / 2);
    brief.kv("rates").increment("bob", 5).await.unwrap();
    wait_gone(&client, "rates", "bob").await;
    assert_eq!(long.kv("rates").increment("bob", 1).await.unwrap().value, Some(1));
    client.kv("rates").put("bob", "1").await.unwrap();
    assert_eq!(ttl("rates", "bob").await, None, "a put replaces the lifetime");
    brief.cas("rates", "carol", "1", Expected::Absent).await.unwrap();
    wait_gone(&client, "rates", "carol").await;
    assert_eq!(cluster.shell("rdbctl count rates").ok(), "2\n");

    long.kv("rates").put(b"\xff", b"").await.unwrap();
    cluster.shell("rdbctl append rates dave x --ttl 1h").ok();
    cluster.shell("rdbctl export rates | rdbctl import --into copy --layout ordered").ok();
    assert_eq!(client.collection("copy").await.unwrap().layout, Layout::Ordered);
    let rows = client.kv("copy").scan(Keys::all()).page().await.unwrap().rows;
    let expiring = rows.iter().map(|row| row.ttl.is_some_and(|ttl| LONG / 2 < ttl && ttl <= LONG));
    assert_eq!(Vec::from_iter(expiring), [true, false, true, true]);
    assert!(cluster.shell("rdbctl get copy dave -o json").json::<Value>()["ttl_ms"].is_u64());
    cluster.shell("rdbctl export copy | rdbctl import --layout hashed").fails(6, "layout");
    cluster.shell("echo {} | rdbctl txn rates -").fails(6, "--ordered");

    for collection in ["rates", "copy"] {
        let key = "k".repeat(KEY_BYTES_MAX);
        long.kv(collection).put(&key, "1").await.unwrap();
        assert_eq!(client.kv(collection).append(&key, "2").await.unwrap().value.unwrap(), "12");
        assert!(client.kv(collection).put(format!("{key}k"), "1").await.is_err());
        brief.kv(collection).put(&key, "3").await.unwrap();
        wait_gone(&client, collection, &key).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_runs_once_and_past_revisions_are_readable_until_compacted() {
    let (cluster, client) = one_node().await;
    let txn = Txn::new()
        .when(Compare::created(Keys::key("a"), Relation::Equal, 0))
        .then(Op::put("a", "1"))
        .then(Op::increment("n", 5))
        .otherwise(Op::get("a"));
    let once = client.with_idempotency_key("claim");
    let first = once.txn("jobs", &txn).await.unwrap();
    let again = once.txn("jobs", &txn).await.unwrap();
    assert!(first.succeeded && !first.replay && again.succeeded && again.replay, "{again:?}");
    assert_eq!((again.revision, &again.results), (first.revision, &first.results));
    let other = client.txn("jobs", &txn).await.unwrap();
    let Some([OpResult::Get(Some(row))]) = other.results.as_deref() else { panic!("{other:?}") };
    assert_eq!((other.succeeded, row.version), (false, first.revision));
    let unmet = r#"echo '{"compare": [{"key": "n", "value": "6"}]}' | rdbctl txn jobs -"#;
    cluster.shell(unmet).fails(6, "ran `else`");

    pages_share_a_revision(&client).await;

    let jobs = client.kv("jobs");
    let past = first.revision;
    let now = jobs.put("a", "2").await.unwrap().version;
    assert_eq!(cluster.shell(&format!("rdbctl get jobs a --revision {past}")).ok(), "1\n");
    let scan = format!("rdbctl scan jobs --revision {past} -o plain");
    assert_eq!(cluster.shell(&scan).ok(), "a\t1\nn\t5\n");
    assert_eq!(jobs.count(Keys::all()).revision(past).await.unwrap().count, 2);
    assert_eq!(jobs.get("p0").revision(past).await, Ok(None));
    let future = jobs.get("a").revision(now + 1).await.unwrap_err();
    assert_eq!(future.code(), Some("future_revision"));
    cluster.shell(&format!("rdbctl collections compact jobs {now}")).ok();
    assert_eq!(jobs.get("a").revision(past).await.unwrap_err().code(), Some("compacted"));
    assert_eq!(jobs.get("a").revision(now).await.unwrap().unwrap().value, "2");

    cluster.shell("rdbctl collections set jobs --max-age 1h").ok();
    cluster.shell("rdbctl collections set jobs --max-bytes 64MiB").ok();
    let shown: Value = cluster.shell("rdbctl collections show jobs -o json").json();
    assert_eq!(
        shown["history"],
        serde_json::json!({"max_bytes": 64 << 20, "max_age_ms": 3_600_000})
    );
    assert_eq!(shown["revision"], now);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guarded_push_runs_once_and_an_update_keeps_what_it_omits() {
    const SECOND: &str = "orders/00000000000000000002";
    let (cluster, client) = one_node().await;
    let run = async |op| client.txn("shop", &Txn::new().then(op)).await;
    let order = Txn::new()
        .when(Compare::number(Keys::key("orders"), Relation::Less, 2))
        .then(Op::push("orders", [b"a", b"\xff"]));

    let once = client.with_idempotency_key("order");
    let first = once.txn("shop", &order).await.unwrap();
    let Some([OpResult::Written { value, .. }]) = first.results.as_deref() else { panic!() };
    assert_eq!(value.as_ref().unwrap(), "2");
    assert_eq!(once.txn("shop", &order).await.unwrap().results, first.results);
    assert!(!client.txn("shop", &order).await.unwrap().succeeded);

    for (op, value) in [(Op::update_ttl(SECOND, LONG), b"\xff"), (Op::update(SECOND, "b"), b"b")] {
        run(op).await.unwrap();
        let row = client.kv("shop").get(SECOND).await.unwrap().unwrap();
        assert!(row.value == value[..] && row.ttl.is_some(), "{row:?}");
    }

    run(Op::put("orders", "1")).await.unwrap();
    let rdbctl =
        |op: &str| cluster.shell(&format!(r#"echo '{{"then": [{op}]}}' | rdbctl txn shop"#));
    rdbctl(r#"{"push": {"key": "orders", "values": ["c"]}}"#).fails(6, "entry 2 of a push exists");
    rdbctl(r#"{"update": {"key": "none", "value": "c"}}"#).fails(3, "does not exist");
}

/// Lists ten rows in pages of three, and changes all of them between the pages.
async fn pages_share_a_revision(client: &Client) {
    let write = async |value: &str| {
        let txn = (0..10).fold(Txn::new(), |txn, n| txn.then(Op::put(format!("p{n}"), value)));
        client.txn("jobs", &txn).await.unwrap().revision
    };
    let revision = write("old").await;
    let (mut values, mut next) = (Vec::new(), Some(None::<String>));
    while let Some(cursor) = next {
        let scan = client.kv("jobs").scan(Keys::prefix("p")).page_size(3);
        let page = scan.cursor(cursor.as_deref()).page().await.unwrap();
        assert_eq!(page.revision, Some(revision));
        values.extend(page.rows.into_iter().map(|row| row.value));
        next = page.cursor.map(Some);
        write("new").await;
        client.delete("jobs", "p9").await.unwrap();
    }
    assert_eq!(values, ["old"; 10]);
}
