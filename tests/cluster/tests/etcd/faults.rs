//! Tests etcd's watch streams while the store moves, and when the cluster loses its quorum.

use api::wire::etcd::DEFAULT_STORE;
use serde_json::json;
use tests::{Cluster, Options};

use super::link::{Link, Protocol};
use super::{b64, number};

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_misses_nothing_in_a_shard_move_and_is_unavailable_without_a_quorum() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let link = Link::connect(Protocol::Grpc, cluster.node(0).client.base(), &cluster.ca).await;
    let create = json!({"create_request": {"key": b64("k")}});
    let mut streams = Vec::new();
    for metadata in [&[][..], &[("hasleader", "true")]] {
        let mut stream = link.open("Watch", &create, metadata).await;
        assert_eq!(stream.next().await["created"], true);
        streams.push(stream);
    }

    let shard = api::shard::for_key(DEFAULT_STORE, b"").0;
    let to = 3 - cluster.library().map(None).await.unwrap().shards[usize::from(shard)].unwrap();
    let (command, moved) =
        (format!("rdbctl shard move {shard} --to {to}"), std::cell::Cell::new(false));
    let mover = async {
        cluster.shell_beside(&command).await.ok();
        moved.set(true);
    };
    let writer = async {
        let (mut revisions, mut is_last) = (Vec::new(), false);
        while !is_last {
            is_last = moved.get();
            let put = link.call("Put", &json!({"key": b64("k")})).await;
            assert_eq!(put.get("code"), None, "{put}");
            revisions.push(number(&put["header"]["revision"]));
        }
        revisions
    };
    let ((), written) = tokio::join!(mover, writer);
    for stream in &mut streams {
        let mut seen = Vec::new();
        while seen.last() < written.last() {
            let response = stream.next().await;
            let events = response["events"].as_array().unwrap_or_else(|| panic!("{response}"));
            seen.extend(events.iter().map(|event| number(&event["kv"]["mod_revision"])));
        }
        assert_eq!(seen, written);
    }

    cluster.node(1).kill();
    cluster.node(2).kill();
    // Go's client gives up on `no leader`, so only a client that asks for it may get that text.
    for (mut stream, requires_leader) in streams.into_iter().zip([false, true]) {
        let end = stream.next().await;
        assert_eq!(end["code"], tonic::Code::Unavailable as i32, "{end}");
        assert_eq!(end["message"] == "etcdserver: no leader", requires_leader, "{end}");
    }
}
