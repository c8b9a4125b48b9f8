//! Tests many calls on one gRPC stream while the nodes behind it are killed.

use std::path::Path;
use std::time::Duration;

use api::wire::kv::kv_client::KvClient;
use api::wire::kv::stream_request::Action;
use api::wire::kv::{AppendRequest, StreamRequest, StreamRequests};
use client::stream::Stream;
use futures::channel::mpsc::unbounded;
use futures::future::join_all;
use tests::Cluster;
use tests::proxy::Proxy;

const ROWS: usize = 64;
const START_MAX: Duration = Duration::from_secs(30);

fn open(bases: &[&str], ca: &Path) -> Stream {
    let ca = std::fs::read(ca).unwrap();
    let builder = client::Client::builder().endpoints(bases.iter().copied()).ca_pem(ca);
    builder.timeout(Duration::from_secs(20)).stream().unwrap()
}

/// Appends to one row until `stop`, and returns the number of appends. None may fail.
async fn append(stream: Stream, row: usize, stop: &tokio::sync::watch::Receiver<bool>) -> usize {
    let mut done = 0;
    while !*stop.borrow() {
        let written = stream.append("streams", format!("row-{row}"), format!("{done};")).await;
        written.unwrap_or_else(|error| panic!("row {row}, append {done}: {error}"));
        done += 1;
    }
    done
}

/// Kills three nodes, one after the other, while all rows are written to, and reads them.
async fn outlives_its_nodes(cluster: &Cluster, stream: &Stream) {
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let appends = join_all((0..ROWS).map(|row| append(stream.clone(), row, &stopped)));
    let kills = async {
        for node in &cluster.nodes[..3] {
            tokio::time::sleep(Duration::from_millis(300)).await;
            node.kill();
            tokio::time::sleep(Duration::from_millis(500)).await;
            node.start_ready(START_MAX).await;
        }
        stop.send(true).unwrap();
    };
    let (done, ()) = tokio::join!(appends, kills);
    for (row, done) in done.into_iter().enumerate() {
        assert!(done > 0, "nothing was appended to row {row}");
        let expected: String = (0..done).map(|n| format!("{n};")).collect();
        let found = stream.get("streams", format!("row-{row}")).await.unwrap().unwrap();
        assert_eq!(str::from_utf8(&found.value), Ok(&expected[..]), "row {row}");
    }
}

#[tokio::test]
async fn stream_applies_calls_once_when_nodes_crash() {
    let cluster = Cluster::start().await;
    let bases: Vec<_> = cluster.nodes.iter().map(|node| node.client.base()).collect();
    outlives_its_nodes(&cluster, &open(&bases, &cluster.ca)).await;
}

#[tokio::test]
async fn proxied_stream_applies_calls_once_when_nodes_crash() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    outlives_its_nodes(&cluster, &open(&[&proxy.base], &proxy.ca)).await;
}

/// The requests pass through HAProxy twice, once over HTTP/1.1.
#[tokio::test]
async fn an_unnamed_stream_alternates_requests_and_responses_through_the_proxy() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let mut client = KvClient::new(proxy.channel().await);
    let (outbox, requests) = unbounded();
    let mut inbox = client.stream(requests).await.unwrap().into_inner();
    let greeting = inbox.message().await.unwrap().unwrap();
    assert!(greeting.now_ms > 0);
    for sequence in 1..4 {
        let (collection, key, value) = ("streams".to_owned(), "turns".into(), "turn;".into());
        let action =
            Some(Action::Append(AppendRequest { collection, key, value, ..Default::default() }));
        let requests = vec![StreamRequest { sequence, sent_at_ms: 0, action }];
        outbox.unbounded_send(StreamRequests { requests }).unwrap();
        let responses = inbox.message().await.unwrap().unwrap().answers;
        assert_eq!(
            responses.iter().map(|response| response.sequence).collect::<Vec<_>>(),
            [sequence]
        );
    }
    drop(outbox);
    assert_eq!(inbox.message().await.unwrap(), None);
}
