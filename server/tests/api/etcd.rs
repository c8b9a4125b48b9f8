//! Tests the cases of etcd's API that a real cluster cannot be made to show at will.

use std::sync::Arc;

use api::row::Row;
use api::service::{RequestError, Transacted, WatchMessage};
use api::watch::{Event, EventKind};
use api::wire::etcd::watch_client::WatchClient;
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use api::{GroupId, ShardId, ShardSet, Unavailable};
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Streaming};

use crate::harness::{Node, start};

type Feed = UnboundedSender<Result<WatchMessage, RequestError>>;

/// A watch stream whose watches the test feeds.
struct Stream<'n> {
    node: &'n Node,
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl<'n> Stream<'n> {
    async fn open(node: &'n Node, requires_leader: bool) -> Self {
        let mut client = WatchClient::connect(format!("http://{}", node.address)).await.unwrap();
        let (requests, outbox) = mpsc::channel(8);
        let mut request = Request::new(ReceiverStream::new(outbox));
        if requires_leader {
            request.metadata_mut().insert("hasleader", "true".parse().unwrap());
        }
        Self { node, requests, responses: client.watch(request).await.unwrap().into_inner() }
    }

    /// Sends a request while the store is at `revision`.
    async fn send(&self, revision: u64, request: RequestUnion) {
        let (results, route) = (Some(Vec::new()), None);
        let read = Transacted { succeeded: true, revision, results, replay: false, route };
        self.node.fake.script.lock().txns.push_back(read);
        self.requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
    }

    async fn create(&mut self, revision: u64, start_revision: i64) -> Feed {
        let feed = self.node.fake.next_watch();
        let request = WatchCreateRequest { key: "k".into(), start_revision, ..Default::default() };
        self.send(revision, RequestUnion::CreateRequest(request)).await;
        assert!(self.responses.message().await.unwrap().unwrap().created);
        feed
    }

    /// The next response's watch id, revision and number of events.
    async fn next(&mut self) -> (i64, i64, usize) {
        let response = self.responses.message().await.unwrap().unwrap();
        (response.watch_id, response.header.unwrap().revision, response.events.len())
    }
}

const PROGRESS: RequestUnion = RequestUnion::ProgressRequest(WatchProgressRequest {});

pub(crate) fn advance(feed: &Feed, position: u64, versions: &[u64]) {
    let event = |&version| {
        let row = Row { key: "k".into(), version, ..Row::default() };
        Arc::new(Event {
            shard: ShardId(0),
            kind: EventKind::Put,
            row,
            previous: None,
            time_ms: 0,
            author: None,
        })
    };
    let (cursor, events) = (position.to_string(), versions.iter().map(event).collect());
    feed.send(Ok(WatchMessage { cursor, events, stalled: ShardSet::default() })).unwrap();
}

#[tokio::test]
async fn progress_waits_for_every_watch_and_never_goes_back() {
    let node = start().await;
    let mut stream = Stream::open(&node, false).await;
    let (busy, slow) = (stream.create(5, 0).await, stream.create(5, 0).await);
    stream.send(8, PROGRESS).await;
    // Requests are handled in order, so the progress request is pending after this one.
    let late = stream.create(8, 0).await;
    advance(&busy, 10, &[10]);
    assert_eq!(stream.next().await, (0, 10, 1));
    // All watches are past revision 8 now, but progress to there would repeat the event at 10.
    advance(&slow, 9, &[7]);
    assert_eq!(stream.next().await, (1, 9, 1));
    advance(&late, 10, &[]);
    advance(&slow, 10, &[10]);
    assert_eq!(stream.next().await, (1, 10, 1));
    assert_eq!(stream.next().await, (-1, 10, 0));
}

#[tokio::test]
async fn a_busy_watch_waits_for_the_answer_to_a_progress_request() {
    let node = start().await;
    let mut stream = Stream::open(&node, false).await;
    let busy = stream.create(5, 0).await;
    stream.send(6, PROGRESS).await;
    let other = stream.create(6, 0).await;
    advance(&busy, 8, &[8]);
    advance(&busy, 9, &[9]);
    assert_eq!(stream.next().await, (0, 8, 1));
    advance(&other, 11, &[7, 10, 11]);
    assert_eq!(stream.next().await, (1, 8, 1));
    assert_eq!(stream.next().await, (-1, 8, 0));
    let mut held = [stream.next().await, stream.next().await];
    held.sort_unstable();
    assert_eq!(held, [(0, 9, 1), (1, 11, 2)]);
}

#[tokio::test]
async fn a_watch_in_the_future_gets_no_earlier_event_and_allows_no_progress() {
    let node = start().await;
    let mut stream = Stream::open(&node, false).await;
    let future = stream.create(5, 9).await;
    stream.send(5, PROGRESS).await;
    stream.create(5, 0).await;
    advance(&future, 9, &[6, 8, 9]);
    assert_eq!(stream.next().await, (0, 9, 1));
}

#[tokio::test]
async fn a_trimmed_watch_is_told_a_revision_at_which_it_can_start() {
    let node = start().await;
    let mut stream = Stream::open(&node, false).await;
    // Revision 4 can still be read, but its events are gone.
    stream.create(9, 4).await.send(Err(RequestError::Compacted { oldest: Some(4) })).unwrap();
    let response = stream.responses.message().await.unwrap().unwrap();
    assert_eq!((response.canceled, response.compact_revision), (true, 5));
}

#[tokio::test]
async fn only_a_stream_that_requires_a_leader_is_told_that_there_is_none() {
    for (requires_leader, text) in [(true, "no leader"), (false, "request timed out")] {
        let node = start().await;
        let mut stream = Stream::open(&node, requires_leader).await;
        let no_leader = Unavailable::NoLeader { group: GroupId(1) };
        stream.create(5, 0).await.send(Err(no_leader.into())).unwrap();
        let status = stream.responses.message().await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
        assert_eq!(status.message(), format!("etcdserver: {text}"));
    }
}

#[tokio::test]
async fn a_transaction_whose_results_are_lost_says_that_it_committed() {
    let node = start().await;
    let body =
        br#"{"success": [{"request_put": {"key": "aw=="}}, {"request_range": {"key": "aw=="}}]}"#;
    let response = node.send("POST /v3/kv/txn", &[], body).await;
    assert_eq!((response.status, response.header("rdb-applied")), (500, Some("unknown")));
    assert_eq!(response.json()["code"], Code::Unknown as i32);
    assert!(response.text.contains("the transaction committed"), "{response:?}");
}

#[tokio::test]
async fn the_status_of_a_missing_store_creates_it_and_a_hashed_one_has_none() {
    let node = start().await;
    let status = |store| {
        let node = &node;
        async move {
            node.send("POST /v3/maintenance/status", &[("rdb-collection", store)], b"{}").await
        }
    };
    assert_eq!(status("missing").await.status, 200);
    assert_eq!(node.get("/v1/collections/missing").await.json()["layout"], "ordered");
    node.send("PUT /v1/kv/hashed/k", &[], b"v").await;
    assert_eq!(status("hashed").await.header("rdb-error"), Some("needs_ordered"));
}

#[tokio::test]
async fn a_malformed_request_is_rejected_before_it_reaches_the_node() {
    let node = start().await;
    let nested = r#"{"success": [{"request_txn": "#.repeat(200) + "{}" + &"}]}".repeat(200);
    let long = format!(r#"{{"key": "aw==", "value": "{}"}}"#, "A".repeat(3 << 20));
    for (path, body) in [
        ("kv/put", "{"),
        ("kv/put", "[]"),
        ("kv/put", r#"{"key": "not base64!"}"#),
        ("kv/put", r#"{"key": "aw=="} {"key": "aw=="}"#),
        ("kv/put", &long),
        ("kv/range", r#"{"key": "aw==", "sort_order": 9}"#),
        ("kv/txn", r#"{"success": [{}]}"#),
        ("kv/txn", &nested),
    ] {
        let response = node.send(&format!("POST /v3/{path}"), &[], body.as_bytes()).await;
        assert_eq!((response.status, &response.json()["code"]), (400, &3.into()), "{body:.40}");
    }
    assert_eq!(node.fake.calls(), 0);
}
