//! Tests calls under the rate limits of a role.

use std::time::{Duration, Instant};

use api::auth::{Change, TokenHash};
use client::Builder;
use client::retry::Policy;
use serde_json::json;

use crate::cluster::{Cluster, builder, canned_server};

/// Returns a builder for a client whose role may transfer 1,000 bytes a second.
fn limited(cluster: &Cluster) -> Builder {
    let rules = json!([{"collection": "c", "prefix": "", "allow": ["read", "write"]}]);
    let role = json!({"rules": rules, "limits": {"bytes_per_second": 1_000}});
    let (change, name) = (serde_json::from_value(role).unwrap(), "app".to_owned());
    for change in [
        Change::Enable { hash: TokenHash::of("admin"), closed: true },
        Change::PutRole { name: name.clone(), change, replace: true },
        Change::CreateToken { hash: TokenHash::of("app"), role: name, name: None, ttl_ms: None },
    ] {
        cluster.fake.grant(&change).unwrap();
    }
    cluster.builder().token("app")
}

#[tokio::test]
async fn a_retry_waits_as_long_as_retry_after_says() {
    let response = "HTTP/1.1 429 Too Many Requests\r\nRdb-Applied: no\r\nRetry-After: 2\r\n\
                    Connection: close\r\n\r\n\
                    {\"code\":\"rate_limited\",\"detail\":\"slow down\",\"retryable\":true}";
    let policy = Policy { attempts_max: 2, ..Policy::default() };
    let client = builder(&[canned_server(response).await]).timeout(Duration::from_secs(60));
    let client = client.retries(policy).build().unwrap();
    let started = Instant::now();
    assert!(client.kv("c").get("k").await.unwrap_err().is_throttled());
    assert!(started.elapsed() >= Duration::from_secs(2), "{:?}", started.elapsed());
}

#[tokio::test]
async fn a_waiting_client_needs_no_retries_to_pass_a_rate_limit() {
    let cluster = Cluster::start(1).await;
    let policy = Policy { attempts_max: 1, ..Policy::default() };
    let client = limited(&cluster).retries(policy).build().unwrap().wait_when_throttled();
    client.kv("c").put("k", "v".repeat(2_500)).await.unwrap();
    assert!(client.kv("c").get("k").await.unwrap().is_some());
}

#[tokio::test]
async fn a_stream_reports_throttling_to_a_caller_that_sets_its_own_pace() {
    let cluster = Cluster::start(1).await;
    let builder = limited(&cluster).timeout(Duration::from_secs(600));
    let open = builder.clone().stream().unwrap().fail_when_throttled();
    open.put("c", "k", "v".repeat(1_000_000)).await.unwrap();
    let unopened = builder.stream().unwrap().fail_when_throttled();
    for stream in [open, unopened] {
        let error = stream.put("c", "other", "v").await.unwrap_err();
        assert!(error.is_throttled(), "{error}");
    }
    assert_eq!(cluster.fake.value("c", b"other"), None);
}
