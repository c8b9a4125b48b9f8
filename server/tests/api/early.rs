//! Tests responses that are sent before the request body has arrived.

use std::time::Instant;

use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;

use crate::frames::{END_HEADERS, HEADERS, Http2, field, frame, head};
use crate::harness::{read_to_close, read_until, start, start_tls};

const PUT: &str = r#"{"action":"put","payload":{"collection":"c","key":"k","value":"v"}}"#;

/// Larger than the socket buffers, and than the body limit.
const BODY_BYTES: usize = 32 << 20;

/// Requests whose body is not read, and the start of their responses.
const EARLY: [(&str, &str); 5] = [
    ("POST /command", "HTTP/1.1 413 "),
    ("PUT /command", "HTTP/1.1 405 "),
    ("POST /livez", "HTTP/1.1 405 "),
    ("POST /nowhere", "HTTP/1.1 404 "),
    ("POST /rdb.v1.Kv/Put", "HTTP/1.1 200 "),
];

#[tokio::test]
async fn a_client_that_sends_everything_before_reading_gets_its_response() {
    let node = start().await;
    let length = format!("content-length: {BODY_BYTES}\r\n\r\n");
    let chunked = format!("transfer-encoding: chunked\r\n\r\n{BODY_BYTES:x}\r\n");
    for (line, start) in EARLY {
        for (framing, end) in [(&length, ""), (&chunked, "\r\n0\r\n\r\n")] {
            let mut socket = node.connect().await;
            let head = format!(
                "{line} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/grpc\r\n{framing}"
            );
            let request = [head.as_bytes(), &vec![b' '; BODY_BYTES], end.as_bytes()].concat();
            let sent = socket.write_all(&request).await;
            assert!(sent.is_ok(), "{line}: {sent:?}");
            let response = read_to_close(&mut socket).await;
            assert!(response.starts_with(start), "{line}: {response}");
            assert!(response.contains("\r\nconnection: close\r\n"), "{line}: {response}");
        }
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_connection_lasts_if_its_request_has_come_to_its_end() {
    let node = start().await;
    let mut socket = node.connect().await;
    for request in [
        "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n",
        "POST /nowhere HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n",
        "POST /command HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n{",
        "POST /command HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n\
         1\r\n{\r\n0\r\n\r\n",
    ] {
        socket.write_all(request.as_bytes()).await.unwrap();
        let response = read_until(&mut socket, "\r\n\r\n").await;
        assert!(
            response.starts_with("HTTP/1.1 ") && !response.contains("connection"),
            "{response}"
        );
    }
    assert_eq!(node.counters.accepted.get(), 1);
}

#[tokio::test]
async fn over_http2_an_early_response_ends_its_stream_and_no_other() {
    let node = start().await;
    let client = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let post = |path: &str, body: Vec<u8>| {
        client.post(format!("http://{}{path}", node.address)).body(body).send()
    };
    assert_eq!(post("/command", PUT.into()).await.unwrap().status(), 200);
    let mut responses = JoinSet::new();
    for (path, body, status) in [
        ("/command", vec![0; BODY_BYTES], 413),
        ("/nowhere", vec![0; BODY_BYTES], 404),
        ("/command", PUT.into(), 200),
    ]
    .into_iter()
    .cycle()
    .take(24)
    {
        let response = post(path, body);
        responses.spawn(async move { (response.await.unwrap().status().as_u16(), status) });
    }
    while let Some(result) = responses.join_next().await {
        let (came, expected) = result.unwrap();
        assert_eq!(came, expected);
    }
    assert_eq!(node.counters.accepted.get(), 1);
}

/// curl discards a response whose stream is reset before it has sent the body.
#[tokio::test]
async fn over_http2_a_client_that_expects_100_continue_gets_time_to_end_its_stream() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _tls) = start_tls(folder.path()).await;
    let mut http2 = Http2::open(&node, folder.path(), &[]).await;
    let length = field("content-length", &BODY_BYTES.to_string());
    let block = [head(), field("expect", "100-continue"), length].concat();
    let sent = Instant::now();
    http2.send(&frame(HEADERS, END_HEADERS, 1, &block)).await;
    http2.wait_for("the response", |received| received.statuses.len() == 1).await;
    http2.wait_for("the end of the stream", |received| !received.resets.is_empty()).await;
    assert!(sent.elapsed() >= linger::SILENCE_MAX, "{:?}", sent.elapsed());
}
