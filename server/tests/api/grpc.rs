//! Tests `rdb.v1` on a real socket.

use std::time::Duration;

use api::wire::kv;
use api::wire::kv::kv_client::KvClient;
use api::wire::kv::stream_answer::Result as StreamResult;
use api::wire::kv::stream_request::Action;
use api::wire::kv::write_response::Result as Done;
use api::{GroupId, Unavailable};
use fake::Fault;
use futures::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::clock::simulate_time;
use crate::harness::{Node, start, start_with};

pub(crate) async fn client(node: &Node) -> KvClient<Channel> {
    KvClient::connect(format!("http://{}", node.address)).await.unwrap()
}

fn put(key: &str, value: &str) -> kv::PutRequest {
    let (collection, key, value) = ("c".into(), key.to_owned().into(), value.to_owned().into());
    kv::PutRequest { collection, key, value, ..Default::default() }
}

fn status_and_code(status: &Status) -> (Code, &str, &str) {
    let trailer = |name| status.metadata().get(name).map_or("", |value| value.to_str().unwrap());
    (status.code(), trailer("rdb-code"), trailer("rdb-applied"))
}

/// Opens a stream, and reads the node's first message.
async fn open_stream(
    client: &KvClient<Channel>,
    name: Option<&'static str>,
) -> (mpsc::Sender<kv::StreamRequests>, Streaming<kv::StreamAnswers>, u64) {
    let (requests, outbox) = mpsc::channel(8);
    let mut request = Request::new(ReceiverStream::new(outbox));
    if let Some(name) = name {
        request.metadata_mut().insert("rdb-client", name.parse().unwrap());
    }
    let mut responses = client.clone().stream(request).await.unwrap().into_inner();
    let greeting = responses.message().await.unwrap().unwrap();
    assert!(greeting.answers.is_empty());
    (requests, responses, greeting.now_ms)
}

pub(crate) fn append(sequence: u64, sent_at_ms: u64) -> kv::StreamRequests {
    let (collection, key, value) = ("c".into(), "k".into(), "x".into());
    let action =
        Some(Action::Append(kv::AppendRequest { collection, key, value, ..Default::default() }));
    kv::StreamRequests { requests: vec![kv::StreamRequest { sequence, sent_at_ms, action }] }
}

pub(crate) async fn written(responses: &mut Streaming<kv::StreamAnswers>) -> kv::WriteResponse {
    let result = responses.message().await.unwrap().unwrap().answers;
    let [kv::StreamAnswer { result: Some(StreamResult::Written(written)), .. }] = &result[..]
    else {
        panic!("{result:?}")
    };
    written.clone()
}

#[tokio::test]
async fn unary_calls_return_their_results() {
    let node = start().await;
    let mut client = client(&node).await;
    let written = client.put(put("k", "v")).await.unwrap();
    assert_eq!(written.metadata().get("rdb-leader").unwrap(), "rdb_replica_3");
    let written = written.into_inner();
    assert_eq!((written.result(), written.version), (Done::Done, 1));
    let condition = Some(kv::put_request::Condition::IfVersion(7));
    let mismatch = client.put(kv::PutRequest { condition, ..put("k", "w") }).await.unwrap();
    assert_eq!(mismatch.get_ref().result(), Done::Mismatch);
    assert_eq!(mismatch.get_ref().value.as_deref(), Some(&b"v"[..]));
    let counted = r#"rdb_requests_total{api="grpc",op="put",code="mismatch"} 1"#;
    assert!(node.get("/metrics").await.text.contains(counted));
    client.put(put("l", "7")).await.unwrap();
    let increment = kv::IncrementRequest {
        collection: "c".into(),
        key: "l".into(),
        by: Some(-9),
        ..Default::default()
    };
    assert_eq!(client.increment(increment).await.unwrap().get_ref().value(), b"-2");
    let (collection, limit) = ("c".to_owned(), 1);
    let range = kv::RangeRequest { collection, limit, ..Default::default() };
    let page = client.range(range.clone()).await.unwrap().into_inner();
    assert_eq!((page.rows.len(), &page.rows[0].key[..]), (1, &b"k"[..]));
    let rest = client.range(kv::RangeRequest { cursor: page.cursor, ..range }).await.unwrap();
    assert_eq!((&rest.get_ref().rows[0].key[..], &rest.get_ref().cursor[..]), (&b"l"[..], ""));
}

#[tokio::test]
async fn a_failed_call_says_whether_it_took_effect() {
    let node = start().await;
    let mut client = client(&node).await;
    let rejected = client.put(put("", "v")).await.unwrap_err();
    assert_eq!(status_and_code(&rejected), (Code::InvalidArgument, "bad_request", "no"));
    let rejected =
        client.put(put(&"k".repeat(api::limits::KEY_BYTES_MAX + 1), "v")).await.unwrap_err();
    assert!(rejected.message().contains("at most 1536 bytes"), "{rejected}");
    let rejected = client.put(put("k", &"v".repeat(3 << 20))).await.unwrap_err();
    assert_eq!(status_and_code(&rejected), (Code::OutOfRange, "too_large", "no"));
    assert_eq!(node.fake.calls(), 0);
    let unknown = Unavailable::Unknown { group: GroupId(1), waited: Duration::from_secs(1) };
    node.fake.plan([Fault::RunThenFail(unknown.into())]);
    let rejected = client.put(put("k", "v")).await.unwrap_err();
    assert_eq!(status_and_code(&rejected), (Code::DeadlineExceeded, "outcome_unknown", "unknown"));
    let page = node.get("/metrics").await.text;
    let counted = r#"rdb_requests_total{api="grpc",op="put",code="outcome_unknown"} 1"#;
    assert!(page.contains(counted), "{page}");
}

#[tokio::test]
async fn a_quiet_stream_gets_keepalives() {
    let node = start().await;
    let (requests, mut responses, _) = open_stream(&client(&node).await, None).await;
    for _ in 0..2 {
        assert!(responses.message().await.unwrap().unwrap().answers.is_empty());
    }
    requests.send(append(1, 0)).await.unwrap();
    assert_eq!(written(&mut responses).await.result(), Done::Done);
}

#[tokio::test]
async fn a_stream_tells_the_time_by_which_its_requests_are_checked() {
    let node = start().await;
    *node.fake.time_ms.lock() = Some(7_000);
    let (_requests, _responses, now_ms) = open_stream(&client(&node).await, None).await;
    assert_eq!(now_ms, 7_000);
}

#[tokio::test]
async fn a_request_that_is_streamed_twice_runs_once() {
    let node = start().await;
    let (requests, mut responses, now_ms) = open_stream(&client(&node).await, Some("me")).await;
    requests.send(append(1, now_ms)).await.unwrap();
    assert!(!written(&mut responses).await.replay);
    let (again, mut responses, _) = open_stream(&client(&node).await, Some("me")).await;
    again.send(append(1, now_ms)).await.unwrap();
    assert!(written(&mut responses).await.replay);
    let (other, mut responses, _) = open_stream(&client(&node).await, Some("you")).await;
    other.send(append(1, now_ms)).await.unwrap();
    assert!(!written(&mut responses).await.replay);
    let (unnamed, mut responses, _) = open_stream(&client(&node).await, None).await;
    unnamed.send(append(1, now_ms)).await.unwrap();
    assert!(!written(&mut responses).await.replay);
    assert_eq!(node.fake.value("c", b"k").unwrap(), "xxx");
}

#[tokio::test]
async fn one_slow_request_holds_up_no_other() {
    let node = start().await;
    let (requests, mut responses, _) = open_stream(&client(&node).await, None).await;
    node.fake.plan([Fault::Held]);
    requests.send(append(1, 0)).await.unwrap();
    requests.send(append(2, 0)).await.unwrap();
    let first = responses.message().await.unwrap().unwrap();
    assert_eq!(first.answers[0].sequence, 2);
    node.fake.resume();
    let second = responses.message().await.unwrap().unwrap();
    assert_eq!(second.answers[0].sequence, 1);
}

#[tokio::test]
async fn an_idle_stream_stays_open_on_a_lively_connection() {
    let stall = Duration::from_millis(500);
    let node = start_with(|options| options.timeouts.stall = stall).await;
    let mut client = client(&node).await;
    let (requests, mut responses, _) = open_stream(&client, None).await;
    // In total, this takes longer than the stall timeout.
    for _ in 0..5 {
        sleep(stall / 3).await;
        client.put(put("other", "v")).await.unwrap();
    }
    requests.send(append(1, 0)).await.unwrap();
    written(&mut responses).await;
}

#[tokio::test]
async fn a_message_that_stops_half_way_is_given_up() {
    simulate_time();
    let body_timeout = Duration::from_millis(200);
    let node = start_with(|options| options.timeouts.body = body_timeout).await;
    // A message of 16 bytes, of which four come.
    let half = Ok::<_, std::io::Error>(Frame::data(&b"\0\0\0\0\x10half"[..]));
    let then_nothing = stream::iter([half]).chain(stream::pending());
    let body = reqwest::Body::wrap(StreamBody::new(then_nothing));
    let http = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let started = Instant::now();
    let sent = http
        .post(node.url("/rdb.v1.Kv/Put").replace("localhost", "127.0.0.1"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(body)
        .send();
    let response = timeout(Duration::from_secs(20), sent).await.unwrap().unwrap();
    assert_eq!(response.headers()["grpc-status"], "4", "{response:?}");
    assert!(started.elapsed() >= body_timeout);
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_node_that_stops_finishes_what_a_stream_has_begun() {
    let node = start().await;
    let (requests, mut responses, _) = open_stream(&client(&node).await, None).await;
    node.fake.plan([Fault::Slow(Duration::from_millis(300))]);
    requests.send(append(1, 0)).await.unwrap();
    while node.fake.calls() == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    node.shutdown.cancel();
    written(&mut responses).await;
    let end = responses.message().await.unwrap_err();
    assert_eq!(end.code(), Code::Unavailable);
    let drained = node.task.await.unwrap();
    assert_eq!((drained.cut, drained.abandoned), (0, 0));
}
