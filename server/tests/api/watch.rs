//! Tests the HTTP streams of watches and lock holders: their formats, limits and endings.

use std::sync::Arc;
use std::time::Duration;

use api::row::KeyRange;
use api::service::{RequestError, WatchMessage};
use api::watch::{Cause, Event, EventKind};
use api::{ShardId, ShardSet};
use fake::Received;
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

use crate::coordination::row;
use crate::harness::{Node, start, start_with};

const TIMEOUT: Duration = Duration::from_secs(20);

/// The lines of a streaming response.
pub(crate) struct Lines {
    response: reqwest::Response,
    unread: String,
}

impl Lines {
    pub(crate) async fn of(request: reqwest::RequestBuilder) -> Self {
        Self { response: request.send().await.unwrap(), unread: String::new() }
    }

    async fn get(node: &Node, path: &str) -> Self {
        Self::of(node.http.get(node.url(path))).await
    }

    /// Returns the next line, or `None` if the response has ended in good order.
    pub(crate) async fn next(&mut self) -> Option<String> {
        while !self.unread.contains('\n') {
            let chunk = timeout(TIMEOUT, self.response.chunk()).await.unwrap().unwrap()?;
            self.unread += str::from_utf8(&chunk).unwrap();
        }
        let line: String = self.unread.drain(..=self.unread.find('\n')?).collect();
        Some(line.trim_end().to_owned())
    }

    pub(crate) async fn json(&mut self) -> Value {
        serde_json::from_str(&self.next().await.unwrap()).unwrap()
    }
}

pub(crate) fn progress(cursor: &str) -> WatchMessage {
    WatchMessage { cursor: cursor.into(), events: Vec::new(), stalled: ShardSet::default() }
}

fn changes() -> WatchMessage {
    let previous = Some(row(b"a", b"1", 3));
    let event = |kind, row| Event {
        shard: ShardId(0),
        kind,
        row,
        previous: previous.clone(),
        time_ms: 7,
        author: Some(api::Author::new("user:u")),
    };
    let put = event(EventKind::Put, row(b"a", b"2", 8));
    let delete = event(EventKind::Delete(Cause::Ttl), row(b"\xff", b"", 8));
    let stalled = [3, 4, 17].map(ShardId).into_iter().collect();
    WatchMessage { cursor: "8".into(), events: vec![Arc::new(put), Arc::new(delete)], stalled }
}

#[tokio::test]
async fn json_lines_carry_events_and_end_with_the_error() {
    let node = start().await;
    for previous in [false, true] {
        let watch = node.fake.next_watch();
        watch.send(Ok(changes())).unwrap();
        watch.send(Err(RequestError::Compacted { oldest: Some(9) })).unwrap();
        let path = format!("/v1/watch/c?format=ndjson&previous={previous}&times={previous}");
        let mut lines = Lines::get(&node, &path).await;
        let mut expected = json!({"cursor": "8", "stalled": "3-4,17", "events": [
            {"type": "put", "key": "a", "value": "2", "encoding": "text", "version": 8},
            {"type": "delete", "key": "/w==", "encoding": "base64", "version": 8, "cause": "ttl"},
        ]});
        for event in expected["events"].as_array_mut().unwrap().iter_mut().filter(|_| previous) {
            event["time_ms"] = json!(7);
            event["previous"] = json!({"key": "a", "value": "1", "encoding": "text", "version": 3});
        }
        assert_eq!(lines.json().await, expected);
        let error = lines.json().await["error"].take();
        assert_eq!((&error["code"], &error["oldest_revision"]), (&json!("compacted"), &json!(9)));
        assert_eq!(lines.next().await, None);
    }
    assert!(node.get("/metrics").await.text.contains("\nrdb_watch_events_total 4\n"));
}

#[tokio::test]
async fn server_sent_events_resume_at_the_last_event_id() {
    let node = start().await;
    let watch = node.fake.next_watch();
    watch.send(Ok(progress("7"))).unwrap();
    watch.send(Err(RequestError::Dropped)).unwrap();
    let response =
        node.send("GET /v1/watch/c?key=k&cursor=1", &[("last-event-id", "7")], b"").await;
    assert_eq!(response.header("content-type"), Some("text/event-stream"));
    assert_eq!(response.header("cache-control"), Some("no-store"));
    let start = "id: 7\ndata: {\"cursor\":\"7\",\"events\":[]}\n\nevent: error\ndata: ";
    let problem = response.text.strip_prefix(start).unwrap().strip_suffix("\n\n").unwrap();
    assert_eq!(serde_json::from_str::<Value>(problem).unwrap()["code"], "dropped");
    let Some(Received::Watch(request)) = node.fake.received.lock().pop() else { panic!() };
    assert_eq!((request.cursor.as_deref(), request.range), (Some("7"), KeyRange::key("k".into())));
}

#[tokio::test]
async fn an_error_before_the_first_message_is_an_ordinary_response() {
    let node = start().await;
    node.fake.next_watch().send(Err(RequestError::Compacted { oldest: None })).unwrap();
    assert_eq!(node.get("/v1/watch/c").await.status_and_code(), (410, "compacted"));
}

#[tokio::test]
async fn an_event_source_gets_a_retryable_error_as_a_stream_that_keeps_its_cursor() {
    let node = start().await;
    let headers = [("accept", "text/event-stream"), ("last-event-id", "7")];
    let no_leader = api::Unavailable::NoLeader { group: api::GroupId(1) };
    node.fake.next_watch().send(Err(no_leader.into())).unwrap();
    let response = node.send("GET /v1/watch/c", &headers, b"").await;
    assert_eq!(response.status_and_code(), (200, "no_leader"));
    assert_eq!(response.header("content-type"), Some("text/event-stream"));
    assert!(response.text.starts_with("id: 7\nevent: error\ndata: {"), "{response:?}");

    node.fake.next_watch().send(Err(RequestError::Dropped)).unwrap();
    assert_eq!(node.send("GET /v1/watch/c", &headers, b"").await.status, 410);
}

#[tokio::test]
async fn only_event_sources_get_a_rejected_admission_as_a_stream() {
    let node = start_with(|options| options.watches_max = 1).await;
    let _open = Lines::get(&node, "/v1/watch/c").await;
    for (line, accept, status) in [
        ("GET /v1/watch/c", "text/event-stream", 200),
        ("GET /v1/locks/c/n?watch=true", "text/event-stream", 200),
        ("GET /v1/watch/c?format=ndjson", "text/event-stream", 429),
        ("HEAD /v1/watch/c", "text/event-stream", 429),
        ("GET /v1/watch/c", "*/*", 429),
    ] {
        let response = node.send(line, &[("accept", accept)], b"").await;
        assert_eq!(response.status_and_code(), (status, "busy"), "{line}");
    }
}

#[tokio::test]
async fn watches_have_their_own_limit_and_release_it_when_the_client_leaves() {
    let node = start_with(|options| (options.requests_max, options.watches_max) = (1, 2)).await;
    let watch = Lines::get(&node, "/v1/watch/c").await;
    let mut observer = Lines::get(&node, "/v1/locks/c/n?watch=true").await;
    assert_eq!(observer.next().await.unwrap(), r#"data: {"holder":null}"#);
    assert_eq!(node.get("/v1/watch/c").await.status_and_code(), (429, "busy"));
    assert_eq!(node.get("/v1/kv/c").await.status, 200);
    assert!(node.get("/metrics").await.text.contains("\nrdb_watches_open 2\n"));
    drop((watch, observer));
    let released = async {
        while !node.get("/metrics").await.text.contains("\nrdb_watches_open 0\n") {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, released).await.unwrap();
}

#[tokio::test]
async fn a_quiet_watch_outlives_the_timeouts_of_its_connection_but_not_a_drain() {
    let short = Duration::from_millis(500);
    let node = start_with(|options| {
        (options.timeouts.stall, options.timeouts.age) = (short, 3 * short);
    })
    .await;
    let watch = node.fake.next_watch();
    watch.send(Ok(progress("1"))).unwrap();
    let mut lines = Lines::get(&node, "/v1/watch/c?format=ndjson").await;
    assert_eq!(lines.json().await["cursor"], "1");
    sleep(5 * short).await;
    watch.send(Ok(progress("2"))).unwrap();
    assert_eq!(lines.json().await["cursor"], "2");
    node.shutdown.cancel();
    let error = lines.json().await["error"].take();
    assert_eq!((&error["code"], &error["retryable"]), (&json!("stopping"), &json!(true)));
    assert_eq!(lines.next().await, None);
    assert_eq!(node.task.await.unwrap().cut, 0);
}

#[tokio::test]
async fn a_watch_that_is_not_read_is_not_read_ahead_and_is_cut() {
    let node = start_with(|options| options.timeouts.stall = Duration::from_millis(500)).await;
    let (fetched, mut count) = tokio::sync::mpsc::channel(128);
    let messages = futures::stream::repeat_with(move || {
        fetched.try_send(()).unwrap();
        Ok(progress(&"1".repeat(1 << 19)))
    });
    node.fake.script.lock().watches.push_back(messages.boxed());
    let mut socket = node.connect().await;
    socket.write_all(b"GET /v1/watch/c HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    let mut mebibytes = 0;
    while timeout(TIMEOUT, count.recv()).await.unwrap().is_some() {
        mebibytes += 1;
        assert!(mebibytes < 64, "the server reads far ahead of the socket's buffers");
    }
    assert_eq!(node.counters.cut_slow.get(), 1);
}
