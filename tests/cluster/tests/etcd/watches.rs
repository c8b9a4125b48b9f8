//! Tests what ends one of etcd's watches, what does not, and what one costs.

use api::limits::WATCH_STALL_TIMEOUT;
use serde_json::json;
use tests::scrape::Page;
use tests::{Cluster, Options};
use tokio::time::{Instant, sleep, timeout};

use super::link::{Link, Protocol};
use super::{WAIT_MAX, b64, number};

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_continues_after_its_node_was_paused_during_a_compaction() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let leader = cluster.leader(1).await;
    let follower = cluster.beside(leader);
    let writer = Link::connect(Protocol::Grpc, leader.client.base(), &cluster.ca).await;
    let reader = Link::connect(Protocol::Grpc, follower.client.base(), &cluster.ca).await;
    let put =
        async || number(&writer.call("Put", &json!({"key": b64("k")})).await["header"]["revision"]);
    put().await;
    let create = json!({"create_request": {"key": b64("k")}});
    let mut watch = reader.open("Watch", &create, &[("hasleader", "true")]).await;
    assert_eq!(watch.next().await["created"], true);

    follower.pause();
    sleep(WATCH_STALL_TIMEOUT).await;
    let written = [put().await, put().await, put().await];
    let compacted = writer.call("Compact", &json!({"revision": written[2]})).await;
    assert!(compacted["header"].is_object(), "{compacted}");
    follower.resume();
    let mut seen = Vec::new();
    while seen.len() < written.len() {
        let response = watch.next().await;
        let events = response["events"].as_array().unwrap_or_else(|| panic!("{response}"));
        seen.extend(events.iter().map(|event| number(&event["kv"]["mod_revision"])));
    }
    assert_eq!(seen, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_gets_progress_at_the_configured_interval_until_its_deadline() {
    let options = Options::default().nodes(1).groups(1).set("etcd.progress_interval", "100ms");
    let cluster = Cluster::start_with(options).await;
    let link = Link::connect(Protocol::Grpc, cluster.node(0).client.base(), &cluster.ca).await;
    let create = json!({"create_request": {"key": b64("k"), "progress_notify": true}});
    let mut watch = link.open("Watch", &create, &[]).await;
    assert_eq!(watch.next().await["created"], true);
    let progress = async {
        for _ in 0..25 {
            assert!(watch.next().await["header"].is_object());
        }
    };
    timeout(WAIT_MAX, progress).await.expect("the default interval takes over two minutes");

    let mut watch = link.open("Watch", &json!({}), &[("grpc-timeout", "2S")]).await;
    assert_eq!(watch.next().await["code"], tonic::Code::DeadlineExceeded as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_from_the_past_costs_one_linearizable_read() {
    const WATCHES: u32 = 50;
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let client = &cluster.node(0).client;
    let link = Link::connect(Protocol::Grpc, client.base(), &cluster.ca).await;
    let reads = async || {
        let page = Page::parse(&client.page("/metrics").await.unwrap().text());
        page.value(r#"rdb_read_index_duration_seconds_count{group="1"}"#)
    };
    let written = number(&link.call("Put", &json!({"key": b64("k")})).await["header"]["revision"]);

    // This watch keeps the feed running, which confirms its leader once a second.
    let mut stream = link.open("Watch", &json!({"create_request": {"key": b64("k")}}), &[]).await;
    assert_eq!(stream.next().await["created"], true);

    let started = Instant::now();
    let before = reads().await;
    for id in 1..=WATCHES {
        let create = json!({"key": b64("k"), "start_revision": written, "watch_id": id});
        stream.send(json!({"create_request": create})).await;
        assert_eq!(stream.next().await["created"], true);
        assert_eq!(number(&stream.next().await["events"][0]["kv"]["mod_revision"]), written);
        stream.send(json!({"cancel_request": {"watch_id": id}})).await;
        assert_eq!(stream.next().await["canceled"], true);
    }

    let extra = reads().await - before - f64::from(WATCHES);
    let background = 10.0 + 3.0 * started.elapsed().as_secs_f64();
    assert!((0.0..background).contains(&extra), "{extra} further reads");
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_that_are_requested_together_share_a_read_and_miss_no_write() {
    const WATCHES: u32 = 200;
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let node = cluster.node(0);
    let link = Link::connect(Protocol::Grpc, node.client.base(), &cluster.ca).await;
    let put =
        async || link.call("Put", &json!({"key": b64("k")})).await["header"]["revision"].take();
    let reads = async || {
        let page = Page::parse(&node.client.page("/metrics").await.unwrap().text());
        page.value(r#"rdb_read_index_duration_seconds_count{group="1"}"#)
    };
    put().await;
    let mut stream = link.open("Watch", &json!({"create_request": {"key": b64("x")}}), &[]).await;
    assert_eq!(stream.next().await["created"], true);

    // The requests pile up while the node is paused.
    let earlier = put().await;
    let before = reads().await;
    node.pause();
    for _ in 0..WATCHES {
        stream.send(json!({"create_request": {"key": b64("k")}})).await;
    }
    node.resume();
    for _ in 0..WATCHES {
        assert_eq!(stream.next().await["header"]["revision"], earlier);
    }
    let used = reads().await - before;
    assert!(used < f64::from(WATCHES / 2), "{used} reads");

    let later = put().await;
    for _ in 0..WATCHES {
        assert_eq!(stream.next().await["events"][0]["kv"]["mod_revision"], later);
    }
}
