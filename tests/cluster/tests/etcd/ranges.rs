//! Tests ranges that race with compactions.

use futures::future::join_all;
use serde_json::json;
use tests::{Cluster, Options};

use super::link::{Link, Protocol};
use super::{b64, number};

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
