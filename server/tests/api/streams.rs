//! Tests that the limits on long-lived streams reject only the stream that exceeds them.

use api::wire::etcd::lease_client::LeaseClient;
use api::wire::kv::kv_client::KvClient;
use api::wire::kv::watch_client::WatchClient;
use api::wire::{etcd, kv};
use futures::stream::pending;
use server::options::GRPC_STREAMS_MAX;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::harness::{Node, start};

async fn connect(node: &Node) -> Channel {
    Channel::from_shared(format!("http://{}", node.address)).unwrap().connect().await.unwrap()
}

/// Opens streams until one is rejected as busy, and returns the others.
async fn fill<T>(mut open: impl AsyncFnMut() -> Result<T, Status>) -> Vec<T> {
    let mut streams = Vec::new();
    loop {
        match open().await {
            Ok(stream) => streams.push(stream),
            Err(status) => {
                assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
                return streams;
            }
        }
    }
}

#[tokio::test]
async fn a_connection_full_of_watches_still_serves_keepalives_and_calls() {
    let node = start().await;
    let channel = connect(&node).await;
    let mut etcd = etcd::watch_client::WatchClient::new(channel.clone());
    let watches = fill(async || etcd.watch(pending()).await).await;
    assert_eq!(watches.len(), 3500);
    let mut native = WatchClient::new(channel.clone());
    let request = kv::WatchRequest { collection: "c".into(), ..Default::default() };
    assert!(fill(async || native.watch(request.clone()).await).await.is_empty());

    let mut leases = LeaseClient::new(channel.clone());
    let keepalives = fill(async || leases.lease_keep_alive(pending()).await).await;
    assert_eq!(keepalives.len(), 300);
    let get = kv::GetRequest { collection: "c".into(), key: "k".into(), ..Default::default() };
    KvClient::new(channel).get(get).await.unwrap();
    WatchClient::new(connect(&node).await).watch(request).await.unwrap();
}

#[tokio::test]
async fn request_streams_are_limited_over_all_connections() {
    let node = start().await;
    let mut streams = Vec::new();
    for _ in 0..4 {
        let mut client = KvClient::new(connect(&node).await);
        streams.extend(fill(async || client.stream(pending()).await).await);
    }
    assert_eq!(streams.len(), GRPC_STREAMS_MAX);
    assert_eq!(node.send("PUT /v1/kv/c/k", &[], b"v").await.status, 204);
}
