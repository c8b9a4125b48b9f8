//! Tests streams: calls share one connection, and each takes effect once even if it breaks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::{Applied, GroupId, Unavailable};
use client::Error;
use client::stream::{Condition, Stream};
use fake::Fault;
use futures::future::join_all;
use tokio::time::Instant;

use crate::clock::simulate_time;
use crate::cluster::{Cluster, LossyProxy, builder, unused_address};

const BINARY: &[u8] = b"\x00\xff\n";

fn stream(cluster: &Cluster) -> Stream {
    cluster.builder().stream().unwrap()
}

#[tokio::test]
async fn keys_and_values_may_be_any_bytes() {
    let cluster = Cluster::start(1).await;
    let stream = stream(&cluster);
    let written = stream.put("c", BINARY, BINARY).await.unwrap();
    let row = stream.get("c", BINARY).await.unwrap().unwrap();
    assert_eq!((&row.value[..], row.version), (BINARY, written.version));
    let appended = stream.append("c", BINARY, "x").await.unwrap();
    assert_eq!(appended.value.unwrap(), &b"\x00\xff\nx"[..]);
    let removed = stream.delete("c", BINARY).await.unwrap().unwrap();
    assert_eq!(removed.version, appended.version);
    assert_eq!(stream.delete("c", BINARY).await.unwrap(), None);
    assert_eq!(stream.get("c", BINARY).await.unwrap(), None);
}

#[tokio::test]
async fn a_condition_that_does_not_hold_shows_what_is_there() {
    let cluster = Cluster::start(1).await;
    let stream = stream(&cluster);
    let first = stream.put_if("c", "k", "1", Condition::Absent).await.unwrap();
    let error = stream.put_if("c", "k", "2", Condition::Absent).await.unwrap_err();
    let Error::Conflict { present: Some(row) } = error else { panic!("{error}") };
    assert_eq!((row.value.as_deref(), row.version), (Some("1"), Some(first.version)));
    stream.put_if("c", "k", "2", Condition::Version(first.version)).await.unwrap();
    stream.put_if("c", "k", "3", Condition::Value("2".into())).await.unwrap();
}

#[tokio::test]
async fn thousands_of_calls_share_a_connection() {
    let cluster = Cluster::start(1).await;
    let stream = stream(&cluster);
    let appends = (0..3_000).map(|n| {
        let (stream, key) = (stream.clone(), format!("k{}", n % 100));
        async move { stream.append("c", key, "x").await.unwrap() }
    });
    assert!(join_all(appends).await.iter().all(|written| !written.replay));
    for n in 0..100 {
        let value = cluster.fake.value("c", format!("k{n}").as_bytes()).unwrap();
        assert_eq!(value, "x".repeat(30));
    }
}

#[tokio::test]
async fn writes_in_flight_on_a_lost_connection_take_effect_once() {
    let cluster = Cluster::start(1).await;
    // The greeting is shorter than 500 bytes, and a batch of responses is longer.
    let proxy = LossyProxy::for_long_responses(cluster.addresses[0], 500, 3).await;
    let stream = builder(&[proxy.address]).stream().unwrap();
    let appends = (0..500).map(|n| {
        let (stream, key) = (stream.clone(), format!("k{n}"));
        async move { stream.append("c", key, "x").await.unwrap() }
    });
    let replays = join_all(appends).await.iter().filter(|written| written.replay).count();
    assert!(replays > 0, "nothing was sent twice");
    assert_eq!(proxy.dropped.load(Ordering::SeqCst), 3);
    for n in 0..500 {
        assert_eq!(cluster.fake.value("c", format!("k{n}").as_bytes()).unwrap(), "x", "k{n}");
    }
}

#[tokio::test]
async fn an_endpoint_that_closes_fails_no_call() {
    let cluster = Cluster::start(3).await;
    let stream = stream(&cluster);
    stream.put("c", "k", "v").await.unwrap();
    for index in [0, 2] {
        let put = async {
            for n in 0..50 {
                stream.put("c", format!("{n}"), "v").await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::join!(put, cluster.close(index));
    }
}

#[tokio::test]
async fn temporary_errors_are_retried_and_permanent_ones_reported() {
    let cluster = Cluster::start(2).await;
    let stream = stream(&cluster);
    let no_leader = || Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into());
    cluster.fake.plan(std::iter::repeat_with(no_leader).take(6));
    stream.put("c", "k", "v").await.unwrap();
    let unknown = Unavailable::Unknown { group: GroupId(1), waited: Duration::from_secs(1) };
    cluster.fake.plan([Fault::RunThenFail(unknown.into())]);
    assert!(stream.append("c", "k", "w").await.unwrap().replay);
    assert_eq!(cluster.fake.value("c", b"k").unwrap(), "vw");
    let error = stream.put("c", "", "v").await.unwrap_err();
    assert!(matches!(&error, Error::Rejected { status: 400, .. }), "{error}");
    let long = "v".repeat(2 << 20);
    let error = stream.put("c", "k", long).await.unwrap_err();
    assert_eq!(error.applied(), Applied::No, "{error}");
}

#[tokio::test]
async fn without_a_node_nothing_was_applied() {
    simulate_time();
    let timeout = Duration::from_millis(300);
    let stream = builder(&[unused_address().await, unused_address().await])
        .timeout(timeout)
        .stream()
        .unwrap();
    let started = Instant::now();
    let error = stream.put("c", "k", "v").await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    assert!(matches!(&error, Error::NotApplied { code, .. } if code == "unreachable"), "{error}");
}

#[tokio::test]
async fn timeouts_name_the_error_that_made_the_stream_retry() {
    let cluster = Cluster::start(1).await;
    let stream = stream(&cluster);
    let no_leader = Unavailable::NoLeader { group: GroupId(1) };
    // The stream reconnects after one rejection, so the other call gets none of its own.
    cluster.fake.plan([Fault::Held, Fault::Fail(no_leader.into()), Fault::Held, Fault::Held]);
    let puts =
        tokio::spawn(
            async move { join_all(["a", "b"].map(|key| stream.put("c", key, "v"))).await },
        );
    while cluster.fake.calls() < 4 && !puts.is_finished() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3600)).await;

    for result in puts.await.unwrap() {
        let error = result.unwrap_err();
        assert_eq!(error.applied(), Applied::Unknown, "{error}");
        assert!(error.to_string().contains("no_leader"), "{error}");
    }
}
