//! Tests streamed ranges, and reads that meet compactions.

use futures::future::join_all;
use serde_json::json;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Cluster, Options};

use super::link::{Link, Protocol};
use super::{WAIT_MAX, b64, number};

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_range_of_the_current_revision_never_fails_as_compacted() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let link = Link::connect(Protocol::Grpc, cluster.node(0).client.base(), &cluster.ca).await;
    let put = async |key: &str| {
        number(&link.call("Put", &json!({"key": b64(key)})).await["header"]["revision"])
    };
    for key in ["a", "b", "c"] {
        put(key).await;
    }
    let compact = async {
        for _ in 0..30 {
            link.call("Compact", &json!({"revision": put("a").await})).await;
        }
    };
    let range = json!({"key": b64("a"), "range_end": b64("z"), "limit": 1});
    let read = async || loop {
        let response = link.call("Range", &range).await;
        assert!(response["header"].is_object(), "{response}");
        assert_eq!(number(&response["count"]), 3);
    };
    tokio::select! {
        () = compact => {}
        _ = join_all((0..64).map(|_| read())) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parts_of_a_streamed_range_add_up_to_the_range_through_the_proxy() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let link = Link::Grpc(proxy.channel_to(&proxy.etcd).await);
    let put = async |key: &str, bytes: usize| {
        let request = json!({"key": b64(key), "value": b64(vec![7; bytes])});
        number(&link.call("Put", &request).await["header"]["revision"])
    };
    let past = put("a", 1).await;
    for key in ["b", "c", "d", "e", "f", "g", "h"] {
        put(key, 600_000).await;
    }

    for (mut request, parts) in [
        (json!({}), 4),
        (json!({"limit": 6}), 3),
        (json!({"keys_only": true}), 1),
        (json!({"count_only": true}), 1),
        (json!({"revision": past}), 1),
        (json!({"revision": past - 1}), 1),
    ] {
        request["key"] = b64("a");
        request["range_end"] = b64("z");
        let whole = link.call("Range", &request).await;
        let mut stream = link.open("RangeStream", &request, &[]).await;
        put("y", 1).await;

        let mut kvs = Vec::new();
        for left in (0..parts).rev() {
            let part = stream.next().await["range_response"].take();
            kvs.extend(part["kvs"].as_array().into_iter().flatten().cloned());
            for field in ["/header/revision", "/count", "/more"] {
                let expected = whole.pointer(field).filter(|_| left == 0);
                assert_eq!(part.pointer(field), expected, "{field} of {request}");
            }
        }
        assert!(kvs == whole["kvs"].as_array().cloned().unwrap_or_default(), "{request}");
    }

    let sorted = json!({"key": b64("a"), "sort_order": "DESCEND"});
    assert_eq!(link.call("RangeStream", &sorted).await["code"], tonic::Code::Unimplemented as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_starts_at_the_compact_revision_of_a_trimmed_history() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let link = Link::connect(Protocol::Grpc, cluster.node(0).client.base(), &cluster.ca).await;
    let put = json!({"key": b64("a"), "value": b64(vec![0; 200_000])});
    let first = number(&link.call("Put", &put).await["header"]["revision"]);
    for _ in 0..60 {
        link.call("Put", &put).await;
    }
    cluster.library().set_quota("etcd", Some(8 << 20)).await.unwrap();
    let compact_revision = async |start: i64| {
        let request = json!({"create_request": {"key": b64("a"), "start_revision": start}});
        let mut watch = link.open("Watch", &request, &[]).await;
        watch.next().await;
        number(&watch.next().await["compact_revision"])
    };

    // Trimming takes several steps.
    until("a revision to start at", WAIT_MAX, async || {
        let told = compact_revision(first).await;
        let is_exact = told > first + 1
            && compact_revision(told - 1).await == told
            && compact_revision(told).await == 0;
        is_exact.then_some(()).ok_or(format!("it was told {told}"))
    })
    .await;
}
