//! Tests the handle that reads and writes bytes.

use std::time::Duration;

use api::limits::KEY_BYTES_MAX;
use api::service::RequestError;
use client::kv::Scan;
use client::retry::Policy;
use client::{Bytes, Error, Keys, LeaseId};
use fake::Fault;
use futures::{StreamExt, TryStreamExt};

use crate::cluster::{Cluster, LossyProxy, builder, canned_server};

async fn keys(scan: Scan) -> Vec<Bytes> {
    scan.map_ok(|row| row.key).try_collect().await.unwrap()
}

#[track_caller]
fn conflicting_version<T: std::fmt::Debug>(result: Result<T, Error>) -> Option<u64> {
    let Err(Error::Conflict { present }) = result else { panic!("no conflict: {result:?}") };
    present.map(|row| row.version.unwrap())
}

#[tokio::test]
async fn conditions_work_alike_for_text_bytes_and_dot_segments() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    for (collection, key) in [("c", &b"k"[..]), ("c", b"\xFF"), ("c", b".."), ("..", b"k")] {
        let kv = client.kv(collection);
        assert_eq!(conflicting_version(kv.put(key, "a").if_version(7).await), None);
        assert_eq!(conflicting_version(kv.put(key, "a").if_value("a").await), None);
        let first = kv.put(key, "a").if_absent().await.unwrap().version;
        assert_eq!(conflicting_version(kv.put(key, "b").if_absent().await), Some(first));
        assert_eq!(conflicting_version(kv.put(key, "b").if_value("x").await), Some(first));
        kv.put(key, "b").if_version(first).await.unwrap();
        let last = kv.put(key, "c").if_value("b").await.unwrap().version;
        assert_eq!(kv.get(key).await.unwrap().unwrap().value, "c");
        assert_eq!(conflicting_version(kv.delete(key).if_version(first).await), Some(last));
        assert_eq!(kv.delete(key).if_version(last).await.unwrap().unwrap().version, last);
        assert_eq!(kv.delete(key).await, Ok(None));
        assert_eq!(kv.get(key).await, Ok(None));
        assert_eq!(kv.increment(key, -4).await.unwrap().value, Some(-4));
        assert_eq!(kv.append(key, "2").await.unwrap().value.unwrap(), "-42");
    }
    let error = client.kv("..").put("k", [0xFF]).await.unwrap_err();
    assert!(error.to_string().contains("must be UTF-8"), "{error}");
}

#[tokio::test]
async fn a_request_overrides_the_lifetime_of_its_client_and_a_delete_ignores_it() {
    let cluster = Cluster::start(1).await;
    let lease: LeaseId = "2a".parse().unwrap();
    let ttl = Duration::from_secs(60);
    let kv = cluster.client().with_lease(lease).kv("c");
    kv.put("leased", "").await.unwrap();
    kv.increment("expiring", 1).ttl(ttl).await.unwrap();
    assert_eq!(kv.get("leased").await.unwrap().unwrap().lease, Some(lease));
    assert_eq!(kv.get("expiring").await.unwrap().unwrap().ttl, Some(ttl));
    assert!(kv.delete("leased").await.unwrap().is_some());
}

#[tokio::test]
async fn a_conflict_or_a_missing_row_settles_an_attempt_whose_response_was_lost() {
    let cluster = Cluster::start(1).await;
    let lossy = async || {
        let proxy = LossyProxy::before(cluster.addresses[0], 1).await;
        builder(&[proxy.address]).build().unwrap().kv("c")
    };
    let stored = lossy().await.put("k", "v").if_absent().await.unwrap();
    assert!(stored.replay);
    let second = lossy().await.put("k", "v").if_absent().await;
    assert_eq!(conflicting_version(second), Some(stored.version));
    assert_eq!(lossy().await.delete("other").await, Ok(None));
}

#[tokio::test]
async fn a_request_with_an_idempotency_key_is_applied_once() {
    let cluster = Cluster::start(1).await;
    let request = cluster.client().kv("c").increment("k", 5).idempotency_key("payment");
    assert!(!request.clone().await.unwrap().replay);
    assert!(request.await.unwrap().replay);
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "5");
}

#[tokio::test]
async fn a_condition_that_the_client_checks_rejects_an_idempotency_key() {
    let cluster = Cluster::start(1).await;
    let kv = cluster.client().with_idempotency_key("swap").kv("c");
    for old in [&b""[..], b"\xFF"] {
        cluster.fake.plant("c", b"k", old);
        let error = kv.put("k", "new").if_value(old).await.unwrap_err();
        assert!(error.to_string().contains("use `if_version`"), "{error}");
        assert_eq!(cluster.fake.value("c", b"k").unwrap(), old);
    }
    cluster.fake.plant("c", b"k", b"text");
    let put = kv.put("k", "new").if_value("text");
    assert!(!put.clone().await.unwrap().replay);
    assert!(put.await.unwrap().replay);
}

#[tokio::test]
async fn a_404_from_another_server_is_not_a_missing_row() {
    let address = canned_server("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await;
    let once = Policy { attempts_max: 1, ..Policy::default() };
    let kv = builder(&[address]).retries(once).build().unwrap().kv("c");
    assert!(matches!(kv.get("k").await, Err(Error::NotApplied { .. })));
}

#[tokio::test]
async fn scans_and_counts_select_the_same_keys() {
    let cluster = Cluster::start(1).await;
    let longest = "z".repeat(KEY_BYTES_MAX);
    for key in ["a", "a\0", "a1", "a2", "b", &longest] {
        cluster.fake.plant("c", key.as_bytes(), b"v");
    }
    let kv = cluster.client().kv("c");
    for (selection, expected) in [
        (Keys::key("a"), vec!["a"]),
        (Keys::key(&longest), vec![longest.as_str()]),
        (Keys::prefix("a"), vec!["a", "a\0", "a1", "a2"]),
        (Keys::range("a1", "b"), vec!["a1", "a2"]),
        (Keys::prefix("a").with_start("a2"), vec!["a2"]),
    ] {
        assert_eq!(keys(kv.scan(selection.clone()).page_size(2)).await, expected);
        assert_eq!(kv.count(selection).await.unwrap().count, expected.len() as u64);
    }
    assert_eq!(keys(kv.scan(Keys::all()).page_size(2).limit(3)).await, ["a", "a\0", "a1"]);
    assert!(keys(kv.scan(Keys::all()).limit(0)).await.is_empty());
}

#[tokio::test]
async fn a_scan_fetches_a_page_when_it_needs_one_and_ends_after_an_error() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plant("c", b"a", b"v");
    cluster.fake.plant("c", b"b", b"v");
    let mut scan = cluster.client().kv("c").scan(Keys::all()).page_size(1).keys_only();
    assert_eq!(scan.try_next().await.unwrap().unwrap().value, "");
    cluster.fake.plan([Fault::Fail(RequestError::BadCursor)]);
    assert_eq!(scan.try_next().await.unwrap_err().code(), Some("bad_cursor"));
    assert_eq!(scan.next().await, None);
}
