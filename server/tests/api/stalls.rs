//! Tests how a node that is cut off sends its clients elsewhere.

use std::time::Duration;

use api::stall::CutOff;
use api::wire::etcd::lease_client::LeaseClient;
use futures::stream::pending;
use tokio::io::AsyncWriteExt;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::harness::{read_to_close, read_until, start};

#[tokio::test]
async fn a_cut_off_node_fails_only_the_probe_that_requires_a_majority() {
    let node = start().await;
    let sound = node.get("/readyz?serving&majority").await;
    assert_eq!((sound.status, sound.header("rdb-stalled")), (200, None));

    *node.fake.cut_off.lock() = Some(CutOff::Majority);
    for (query, status) in [("", 200), ("serving", 200), ("majority=0", 200), ("majority", 503)] {
        let response = node.get(&format!("/readyz?{query}")).await;
        assert_eq!((response.status, response.header("rdb-stalled")), (status, Some("true")));
    }
}

#[tokio::test]
async fn a_node_that_does_not_reach_a_leader_leaves_load_balancers_but_stays_ready() {
    let node = start().await;

    *node.fake.cut_off.lock() = Some(CutOff::Leader);
    for (query, status) in [("", 200), ("serving", 503), ("majority", 503)] {
        assert_eq!(node.get(&format!("/readyz?{query}")).await.status, status, "{query}");
    }
}

#[tokio::test]
async fn a_stalled_node_closes_an_old_connection_after_responding() {
    let node = start().await;
    let request = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let mut socket = node.connect().await;
    socket.write_all(request).await.unwrap();
    read_until(&mut socket, "\r\n\r\nok").await;

    *node.fake.cut_off.lock() = Some(CutOff::Majority);
    tokio::time::sleep(Duration::from_secs(3)).await;
    socket.write_all(request).await.unwrap();

    let response = read_to_close(&mut socket).await;
    assert!(response.contains("200 OK") && response.contains("connection: close"), "{response}");
}

#[tokio::test]
async fn without_a_leader_only_the_calls_and_streams_that_require_one_fail() {
    let node = start().await;
    let endpoint = Channel::from_shared(format!("http://{}", node.address)).unwrap();
    let mut leases = LeaseClient::new(endpoint.connect().await.unwrap());
    let requiring = || {
        let mut request = Request::new(pending());
        request.metadata_mut().insert("hasleader", "true".parse().unwrap());
        request
    };
    let mut idle = leases.lease_keep_alive(requiring()).await.unwrap().into_inner();

    *node.fake.cut_off.lock() = Some(CutOff::Majority);

    let ended = idle.message().await.unwrap_err();
    let rejected = leases.lease_keep_alive(requiring()).await.unwrap_err();
    for status in [ended, rejected] {
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: no leader"));
    }
    leases.lease_keep_alive(pending()).await.unwrap();
}
