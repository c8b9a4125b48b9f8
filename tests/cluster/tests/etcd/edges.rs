//! Requests at the edges of the API, which random ones rarely reach.

use serde_json::{Value, json};

use super::b64;
use super::pair::Pair;

const MIB: usize = 1 << 20;

fn put(key: &str) -> Value {
    json!({"request_put": {"key": b64(key), "value": b64("v")}})
}

fn prefix(name: &str) -> Value {
    json!({"key": b64(format!("{name}/")), "range_end": b64(format!("{name}0"))})
}

/// The fields of both objects.
fn with(mut request: Value, more: &Value) -> Value {
    request.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    request
}

pub(super) async fn empty_store(pair: &mut Pair) {
    for revision in [1, 2] {
        pair.call("Range", json!({"key": b64("k"), "revision": revision})).await;
    }
    for revision in [2, 1, 1, 0, -1] {
        pair.call("Compact", json!({"revision": revision})).await;
    }
    pair.call("Range", json!({"key": b64("k"), "revision": 1})).await;
    pair.call("Txn", json!({})).await;
}

pub(super) async fn negative_numbers(pair: &mut Pair) {
    let key = json!({"key": b64("signed")});
    pair.call("Put", key.clone()).await;
    let bounds = ["min_mod_", "max_mod_", "min_create_", "max_create_", ""];
    for field in bounds.map(|it| format!("{it}revision")).into_iter().chain(["limit".into()]) {
        for number in [-1, i64::MIN, i64::MAX] {
            pair.call("Range", with(key.clone(), &json!({&field: number}))).await;
        }
    }
    for name in ["LeaseKeepAlive", "LeaseTimeToLive", "LeaseRevoke"] {
        for id in [-5, 0] {
            pair.call(name, json!({"ID": id})).await;
        }
    }
    pair.call("Put", with(key.clone(), &json!({"lease": -5}))).await;
    pair.call("LeaseGrant", json!({"ID": -5, "TTL": 3_600})).await;
    pair.call("Put", with(key.clone(), &json!({"lease": -5}))).await;
    pair.call("Range", key.clone()).await;
    let is_negative = with(key, &json!({"target": "LEASE", "result": "LESS", "lease": 0}));
    pair.call("Txn", json!({"compare": [is_negative]})).await;
    pair.call("LeaseRevoke", json!({"ID": -5})).await;
    // The short leases are left to expire: they have no keys, and nothing lists leases later.
    for (id, ttl) in (100..).zip([-1, 0, 1, 9_000_000_000, 9_000_000_001_i64]) {
        pair.call("LeaseGrant", json!({"ID": id, "TTL": ttl})).await;
    }
}

pub(super) async fn invalid_requests(pair: &mut Pair) {
    for name in ["Range", "Put", "DeleteRange"] {
        pair.call(name, json!({})).await;
    }
    for fields in [
        json!({"ignore_value": true}),
        json!({"ignore_lease": true}),
        json!({"ignore_value": true, "value": b64("v")}),
        json!({"ignore_lease": true, "lease": 1}),
    ] {
        let put = with(json!({"key": b64("absent")}), &fields);
        pair.call("Txn", json!({"success": [{"request_put": put}]})).await;
        pair.call("Txn", json!({"failure": [{"request_put": put}]})).await;
        pair.call("Put", put).await;
    }
    let (get, delete) =
        (json!({"request_range": prefix("t")}), json!({"request_delete_range": prefix("t")}));
    let future = json!({"request_range": {"key": b64("t"), "revision": pair.revision + 100}});
    let either = json!({"request_txn": {"success": [put("t/a")], "failure": [put("t/a")]}});
    for txn in [
        json!({"compare": [{}]}),
        json!({"success": [{}]}),
        json!({"success": [put("")]}),
        json!({"success": [future]}),
        json!({"failure": [future]}),
        json!({"failure": [put("t/a"), put("t/a")]}),
        json!({"success": [put("t/a"), delete]}),
        json!({"success": [either, put("t/a")]}),
        json!({"success": [either, put("t/b"), get]}),
        json!({"success": [get, delete, get, delete]}),
        json!({"success": vec![&get; 128]}),
        json!({"success": vec![&get; 129]}),
        json!({"compare": vec![prefix("t"); 129]}),
        json!({"success": [get, {"request_txn": {"success": vec![&get; 127]}}]}),
    ] {
        pair.call("Txn", txn).await;
    }
}

/// Keys above rdb's limit cannot be written, but are valid everywhere else.
pub(super) async fn long_keys(pair: &mut Pair) {
    let key = |length| b64(vec![b'L'; length]);
    let longest = json!({"key": key(1_536), "value": b64("v")});
    for span in [
        json!({"key": key(1_537)}),
        json!({"key": key(1_537), "range_end": b64("M")}),
        json!({"key": key(1), "range_end": key(1_536)}),
        json!({"key": key(1), "range_end": key(1_537)}),
        json!({"key": key(1_536), "range_end": key(20_000)}),
        json!({"key": key(5_000), "range_end": key(20_000)}),
    ] {
        pair.call("Put", longest.clone()).await;
        pair.call("Range", span.clone()).await;
        let read = json!([{"request_range": span}]);
        pair.call("Txn", json!({"compare": [span], "success": read, "failure": read})).await;
        pair.watch(&span).await;
        pair.call("DeleteRange", span).await;
    }
}

async fn read_directly_and_in_transactions(pair: &mut Pair, range: Value) {
    let read = json!({"request_range": range});
    pair.call("Range", range).await;
    pair.call("Txn", json!({"success": [read]})).await;
    pair.call("Txn", json!({"success": [put("written"), read]})).await;
}

pub(super) async fn large_values(pair: &mut Pair) {
    let sized =
        |n: usize, bytes| json!({"key": b64(format!("big/{n}")), "value": b64(vec![7; bytes])});
    let over = pair.call("Put", sized(0, 3 * MIB / 2 + 1)).await;
    assert_eq!(over["message"], "etcdserver: request is too large");
    let halves = [0, 1].map(|n| json!({"request_put": sized(n, 3 * MIB / 4 + 1)}));
    pair.call("Txn", json!({"success": halves})).await;
    for (n, bytes) in [3 * MIB / 2 - 100, MIB].into_iter().enumerate() {
        assert_eq!(pair.call("Put", sized(n, bytes)).await.get("code"), None);
    }
    read_directly_and_in_transactions(pair, prefix("big")).await;

    let whole = with(prefix("big"), &json!({"prev_kv": true}));
    let in_parts = with(whole.clone(), &json!({"fragment": true}));
    let (mut first, mut second) = (pair.watch(&whole).await, pair.watch(&in_parts).await);
    pair.call("DeleteRange", whole.clone()).await;
    assert_eq!(pair.events(&mut first, pair.revision, &whole).await["has_fragments"], false);
    assert_eq!(pair.events(&mut second, pair.revision, &in_parts).await["has_fragments"], true);
}

pub(super) async fn many_keys(pair: &mut Pair) {
    for batch in 0..79 {
        let puts: Value = (0..128).map(|n| put(&format!("n/{batch}.{n}"))).collect();
        pair.call("Txn", json!({"success": puts})).await;
    }
    read_directly_and_in_transactions(pair, prefix("n")).await;
    for options in [json!({"count_only": true}), json!({"limit": 3, "sort_order": "DESCEND"})] {
        read_directly_and_in_transactions(pair, with(prefix("n"), &options)).await;
    }
    pair.call("Txn", json!({"compare": [with(prefix("n"), &json!({"version": 1}))]})).await;
}

/// Many watches on one gRPC stream.
pub(super) async fn watch_ids(pair: &mut Pair) {
    let mut streams = pair.watch(&json!({"key": b64("quiet"), "watch_id": 1})).await;
    for create in [
        json!({"key": b64("quiet"), "watch_id": 1}),
        json!({"key": b64("quiet")}),
        json!({"key": b64("quiet")}),
        json!({"key": b64("quiet"), "watch_id": -7}),
        json!({"key": b64("quiet"), "range_end": b64("quiet")}),
        json!({"key": b64("quiet"), "range_end": b64("a")}),
        json!({}),
    ] {
        pair.exchange(&mut streams, json!({"create_request": create})).await;
    }
    pair.call("Put", json!({"key": b64("elsewhere")})).await;
    pair.exchange(&mut streams, json!({"progress_request": {}})).await;
    pair.exchange(&mut streams, json!({"cancel_request": {"watch_id": 1}})).await;
    let again = json!({"key": b64("loud"), "watch_id": 1});
    pair.exchange(&mut streams, json!({"create_request": again})).await;
    pair.call("Put", json!({"key": b64("loud")})).await;
    pair.next(&mut streams, "with a reused id").await;
}

/// The spellings that the JSON gateway accepts.
pub(super) async fn json_spellings(pair: &mut Pair) {
    let (key, end) = (b64("j/"), b64("j0"));
    for name in ["j/a", "j/b", "j/a"] {
        pair.call("Put", json!({"key": b64(name), "value": end, "prevKv": true, "lease": null}))
            .await;
    }
    for fields in [
        json!({"keysOnly": true, "sortOrder": "DESCEND"}),
        json!({"sort_order": 2, "sort_target": 3, "limit": "1"}),
        json!({"minModRevision": pair.revision.to_string()}),
        json!({"limit": null, "revision": null, "count_only": null}),
        json!({"unknown": {"nested": [1]}, "countOnly": true}),
    ] {
        pair.call("Range", with(json!({"key": key, "rangeEnd": end}), &fields)).await;
    }
    let compare =
        json!({"key": b64("j/a"), "target": 2, "result": 0, "modRevision": pair.revision});
    let success = json!([{"requestDeleteRange": {"key": b64("j/b"), "prevKv": true}}]);
    pair.call("Txn", json!({"compare": [compare], "success": success, "failure": null})).await;
    pair.watch(&json!({"key": end, "rangeEnd": key})).await;
    let create =
        json!({"key": key, "rangeEnd": end, "startRevision": pair.revision, "filters": [0]});
    let mut streams = pair.watch(&create).await;
    pair.events(&mut streams, pair.revision, &create).await;
}
