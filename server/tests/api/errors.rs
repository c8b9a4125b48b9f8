//! Tests that each error has its code, says whether the request was applied, and what to do.

use std::time::Duration;

use api::service::RequestError;
use api::{GroupId, ShardId, Unavailable};
use fake::Fault;
use serde_json::json;
use tokio::time::Instant;

use crate::clock::simulate_time;
use crate::harness::{start, start_with};

const PUT: &str = r#"{"action":"put","payload":{"collection":"c","key":"k","value":"v"}}"#;
const GET: &str = r#"{"action":"get","payload":{"collection":"c","key":"k"}}"#;
const PROBLEM: [(&str, &str); 1] = [("Accept", "application/problem+json")];

#[tokio::test]
async fn every_failure_has_its_status_and_tells_whether_it_applied() {
    let node = start().await;
    let group = GroupId(2);
    let waited = Duration::from_secs(1);
    let cases: [(RequestError, u16, &str, &str); 16] = [
        (Unavailable::NoLeader { group }.into(), 503, "no", "no leader available"),
        (Unavailable::NotLeader { group, leader: None }.into(), 503, "no", "no leader available"),
        (Unavailable::Expired { group, waited }.into(), 503, "no", "group 2 did not accept"),
        (
            Unavailable::NotReady { reason: "alone".to_owned() }.into(),
            503,
            "no",
            "node not ready: alone",
        ),
        (Unavailable::Stopping.into(), 503, "no", "node is stopping"),
        (Unavailable::Busy { group }.into(), 429, "no", "busy: group 2"),
        (Unavailable::Unknown { group, waited }.into(), 504, "unknown", "outcome unknown"),
        (
            Unavailable::DiskFull { free_bytes: 1, reserve_bytes: 2 }.into(),
            507,
            "no",
            "disk nearly full",
        ),
        (
            Unavailable::MapFull { used_bytes: 7, map_bytes: 8 }.into(),
            507,
            "no",
            "map nearly full: 7 of 8 bytes; raise storage.map_size",
        ),
        (RequestError::IdReused, 422, "no", "this idempotency key"),
        (RequestError::IdExpired, 409, "unknown", "this request is too old"),
        (RequestError::TooManyCollections { limit: 7 }, 409, "no", "too many collections"),
        (RequestError::NoGroups, 503, "no", "the cluster has no data group"),
        (RequestError::ShardMoving { shard: ShardId(7) }, 503, "no", "shard 7 is moving between"),
        (RequestError::BadCursor, 400, "no", "the cursor"),
        (RequestError::Indexing, 503, "no", "the collection's value index"),
    ];
    for (failure, status, applied, text) in cases {
        node.fake.plan([Fault::Fail(failure.clone()), Fault::Fail(failure.clone())]);
        let response = node.post(PUT).await;
        assert_eq!(response.status, status, "{failure:?}");
        assert_eq!(response.header("rdb-applied"), Some(applied), "{failure:?}");
        assert!(response.text.starts_with(text), "{failure:?}: {}", response.text);
        let later = (status == 503 || status == 429).then_some("1");
        assert_eq!(response.header("retry-after"), later, "{failure:?}");
        let response = node.post_with(PUT, &PROBLEM).await;
        assert_eq!(response.header("content-type"), Some("application/problem+json"));
        let problem = response.json();
        assert_eq!(problem["code"], failure.code().as_str());
        assert_eq!(problem["status"], status);
        assert_eq!(problem["applied"], applied);
        assert!(problem["detail"].as_str().unwrap().starts_with(text));
    }
}

#[tokio::test]
async fn problems_name_the_limit_and_its_setting() {
    let node = start_with(|options| options.value_bytes_max = 10).await;
    let put = json!({ "action": "put", "payload": { "collection": "c", "value": "12345678901" } });
    let response = node.post_with(put.to_string(), &PROBLEM).await;
    let problem = response.json();
    assert_eq!(response.status, 413);
    assert_eq!((&problem["limit"], &problem["retryable"]), (&json!(10), &json!(false)));
    assert_eq!(problem["setting"], "limits.value_bytes_max");
    let append = json!({ "action": "append", "payload":
        { "collection": "c", "key": "k", "value": "123456" } });
    assert_eq!(node.post(append.to_string()).await.status, 200);
    let response = node.post_with(append.to_string(), &PROBLEM).await;
    assert_eq!((response.status, response.json()["limit"].as_u64()), (413, Some(10)));
}

#[tokio::test]
async fn a_failed_read_changed_nothing() {
    let node = start().await;
    let waited = Duration::from_secs(1);
    node.fake.plan([Fault::Fail(Unavailable::Unknown { group: GroupId(1), waited }.into())]);
    let response = node.post(GET).await;
    assert_eq!((response.status, response.header("rdb-applied")), (504, Some("no")));
}

#[tokio::test]
async fn a_call_times_out_if_the_service_does_not_respond() {
    simulate_time();
    let node = start().await;
    node.fake.plan([Fault::Held, Fault::Held]);
    let started = Instant::now();
    let response = node.post_with(PUT, &[("Rdb-Timeout-Ms", "100")]).await;
    assert_eq!((response.status, response.header("rdb-applied")), (504, Some("unknown")));
    let response = node.post_with(GET, &[("Rdb-Timeout-Ms", "100")]).await;
    assert_eq!((response.status, response.header("rdb-applied")), (504, Some("no")));
    assert!(started.elapsed() < api::limits::REQUEST_TIMEOUT_DEFAULT);
    let call = node.fake.last_call.lock().clone().unwrap();
    assert_eq!(call.timeout, Duration::from_millis(100));
}

#[tokio::test]
async fn a_panic_is_one_clients_500() {
    let node = start().await;
    node.fake.plan([Fault::Panic]);
    let response = node.post(PUT).await;
    assert_eq!((response.status, response.header("rdb-applied")), (500, Some("unknown")));
    assert_eq!(node.counters.panics.get(), 1);
    assert_eq!(node.post(PUT).await.status, 200);
}

#[tokio::test]
async fn beyond_the_requests_limit_it_is_busy() {
    let node = start_with(|options| options.requests_max = 1).await;
    node.fake.plan([Fault::Held]);
    let slow = tokio::spawn(node.http.post(node.url("/command")).body(PUT).send());
    while node.fake.calls() == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let response = node.post(GET).await;
    assert_eq!((response.status, response.header("retry-after")), (429, Some("1")));
    assert!(response.text.starts_with("busy: "), "{}", response.text);
    node.fake.resume();
    assert_eq!(slow.await.unwrap().unwrap().status(), 200);
    assert_eq!(node.post(GET).await.status, 200);
}
