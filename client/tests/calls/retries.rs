//! Tests that retries fail over, apply a write once, and report its outcome correctly.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::{Applied, GroupId, Unavailable};
use client::retry::Policy;
use client::{Error, Expected};
use fake::Fault;
use tokio::time::Instant;

use crate::clock::simulate_time;
use crate::cluster::{Cluster, LossyProxy, builder, canned_server, unused_address};

fn no_leader() -> Fault {
    Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into())
}

fn unknown() -> Unavailable {
    Unavailable::Unknown { group: GroupId(1), waited: Duration::from_secs(1) }
}

#[tokio::test]
async fn a_write_whose_response_is_lost_is_retried_and_applied_once() {
    let cluster = Cluster::start(1).await;
    let proxy = LossyProxy::before(cluster.addresses[0], 3).await;
    let client = builder(&[proxy.address]).build().unwrap();
    let appended = client.kv("c").append("k", "x").await.unwrap();
    assert_eq!(proxy.dropped.load(Ordering::SeqCst), 3);
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "x");
    assert!(appended.replay);
    assert_eq!(appended.value.unwrap(), "x");
}

#[tokio::test]
async fn a_command_whose_response_is_lost_is_retried_and_applied_once() {
    let cluster = Cluster::start(1).await;
    let proxy = LossyProxy::before(cluster.addresses[0], 3).await;
    let client = builder(&[proxy.address]).build().unwrap();
    let written = client.cas("c", "k", "x", Expected::Absent).await.unwrap();
    assert_eq!(proxy.dropped.load(Ordering::SeqCst), 3);
    assert!(written.replay);
    assert_eq!(written.value.as_deref(), Some("x"));
}

#[tokio::test]
async fn an_unknown_outcome_is_resolved_through_another_endpoint() {
    let cluster = Cluster::start(3).await;
    cluster.fake.plan([Fault::RunThenFail(unknown().into()), no_leader(), no_leader()]);
    let appended = cluster.client().kv("c").append("k", "x").await.unwrap();
    assert!(appended.replay);
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "x");
    assert_eq!(cluster.fake.calls(), 4);
}

#[tokio::test]
async fn two_calls_are_two_requests() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    client.kv("c").append("k", "x").await.unwrap();
    client.kv("c").append("k", "x").await.unwrap();
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "xx");
    let keyed = client.with_idempotency_key("order-1");
    keyed.kv("c").append("k", "y").await.unwrap();
    assert!(keyed.kv("c").append("k", "y").await.unwrap().replay);
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "xxy");
    let error = keyed.kv("c").append("k", "z").await.unwrap_err();
    assert!(matches!(error, Error::Rejected { status: 422, .. }), "{error}");
}

#[tokio::test]
async fn an_invalid_idempotency_key_is_rejected() {
    let cluster = Cluster::start(1).await;
    for key in ["line\nbreak", "nul\0", "two words", "\u{fc}", ""] {
        let error =
            cluster.client().with_idempotency_key(key).kv("c").put("k", "v").await.unwrap_err();
        assert!(matches!(error, Error::Rejected { status: 400, .. }), "{key:?}: {error}");
    }
    assert_eq!(cluster.fake.calls(), 0);
}

#[tokio::test]
async fn a_closed_endpoint_fails_no_call() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client();
    cluster.close(0).await;
    cluster.close(2).await;
    for n in 0..20 {
        client.kv("c").put(format!("k{n}"), "v").await.unwrap();
    }
}

#[tokio::test]
async fn an_election_is_sat_out() {
    let cluster = Cluster::start(3).await;
    cluster.fake.plan(std::iter::repeat_n(no_leader(), 12));
    cluster.client().kv("c").put("k", "v").await.unwrap();
    assert_eq!(cluster.fake.calls(), 13);
}

#[tokio::test]
async fn a_call_that_reaches_no_endpoint_is_not_applied() {
    simulate_time();
    let client = builder(&[unused_address().await, unused_address().await])
        .timeout(Duration::from_millis(300))
        .build()
        .unwrap();
    let started = Instant::now();
    let error = client.kv("c").put("k", "v").await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(5));
    assert!(matches!(&error, Error::NotApplied { code, .. } if code == "unreachable"), "{error}");
    assert_eq!(error.applied(), Applied::No);
}

#[tokio::test]
async fn one_unknown_attempt_makes_the_whole_call_unknown() {
    let cluster = Cluster::start(1).await;
    cluster.fake.plan([Fault::RunThenFail(unknown().into())]);
    cluster.fake.plan(std::iter::repeat_n(no_leader(), 2));
    let policy = Policy { attempts_max: 3, ..Policy::default() };
    let client = cluster.builder().retries(policy).build().unwrap();
    let error = client.kv("c").append("k", "x").await.unwrap_err();
    assert!(matches!(&error, Error::Unknown { code, .. } if code == "no_leader"), "{error}");
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "x");
}

#[tokio::test]
async fn a_node_that_hangs_is_left_for_another() {
    simulate_time();
    let cluster = Cluster::start(2).await;
    let client = cluster.builder().attempt_timeout(Duration::from_millis(200)).build().unwrap();
    cluster.fake.plan([Fault::Held]);
    let started = Instant::now();
    client.kv("c").put("k", "v").await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
}

#[tokio::test]
async fn a_hung_endpoint_does_not_delay_every_round_of_retries() {
    simulate_time();
    let cluster = Cluster::start(1).await;
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = [hung.local_addr().unwrap(), cluster.addresses[0]];
    let attempt_timeout = Duration::from_secs(2);
    let client = builder(&endpoints).attempt_timeout(attempt_timeout).build().unwrap();
    cluster.fake.plan(std::iter::repeat_n(no_leader(), 4));

    let started = Instant::now();
    client.kv("c").put("k", "v").await.unwrap();
    assert!(started.elapsed() < 2 * attempt_timeout, "{:?}", started.elapsed());
}

#[tokio::test]
async fn an_error_page_of_something_in_between_proves_nothing() {
    let page = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    let policy = Policy { attempts_max: 1, ..Policy::default() };
    let client = builder(&[canned_server(page).await]).retries(policy).build().unwrap();
    let error = client.kv("c").put("k", "v").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error}");
    // A read is never unknown, whichever server responds.
    assert_eq!(client.kv("c").get("k").await.unwrap_err().applied(), Applied::No);
    let nonsense = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    let client = builder(&[canned_server(nonsense).await]).build().unwrap();
    let error = client.kv("c").put("k", "v").await.unwrap_err();
    assert!(matches!(error, Error::Garbled { .. }), "{error}");
}

#[tokio::test]
async fn a_busy_cluster_is_given_time() {
    let cluster = Cluster::start(3).await;
    let busy = Fault::Fail(Unavailable::Busy { group: GroupId(1) }.into());
    cluster.fake.plan(std::iter::repeat_n(busy, 3));
    let started = Instant::now();
    cluster.client().kv("c").put("k", "v").await.unwrap();
    // Half of 25 + 50 + 100 ms at least.
    assert!(started.elapsed() > Duration::from_millis(87), "{:?}", started.elapsed());
}

#[tokio::test]
async fn the_limit_of_one_node_does_not_hide_that_another_may_have_applied_the_write() {
    let cluster = Cluster::start(2).await;
    let too_large = api::service::RequestError::ValueTooLarge { limit: 1 };
    cluster.fake.plan([Fault::RunThenFail(unknown().into()), Fault::Fail(too_large)]);
    let error = cluster.client().kv("c").put("k", "value").await.unwrap_err();
    assert_eq!(error.applied(), Applied::Unknown);
}

#[tokio::test]
async fn a_write_is_not_retried_once_its_key_may_be_forgotten() {
    let cluster = Cluster::start(1).await;
    let client = builder(&cluster.addresses).timeout(Duration::from_secs(3_600)).build().unwrap();
    cluster.fake.plan([Fault::Held]);
    let put = tokio::spawn(async move { client.kv("c").put("k", "v").await });
    while cluster.fake.calls() == 0 {
        tokio::task::yield_now().await;
    }

    tokio::time::pause();
    tokio::time::advance(api::limits::CLIENT_ID_TTL).await;
    tokio::time::resume();

    assert_eq!(put.await.unwrap().unwrap_err().applied(), Applied::Unknown);
    assert_eq!(cluster.fake.calls(), 1);
}
