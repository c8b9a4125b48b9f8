//! Tests that malformed input is rejected quickly, with a reason, before it reaches the service.

use std::time::Duration;

use nix::time::ClockId;
use tokio::io::AsyncWriteExt;

use crate::harness::{http1, read_until, start, start_with};

/// The CPU time that rejecting a body may take. Wall time would depend on the other tests.
const QUICKLY: Duration = Duration::from_millis(50);

fn corpus() -> Vec<Vec<u8>> {
    let payload = |fields: &str| {
        format!(r#"{{"action":"put","payload":{{"collection":"c",{fields}}}}}"#).into_bytes()
    };
    let long = "x".repeat(300);
    vec![
        b"".to_vec(),
        b"\0".to_vec(),
        b"\xff\xfe{\0}\0".to_vec(),
        b"\xef\xbb\xbf{}".to_vec(),
        b"null".to_vec(),
        b"true".to_vec(),
        b"1e999999999".to_vec(),
        vec![b'['; 200_000],
        br#"{"a":"#.repeat(50_000),
        [br#"{"payload":{"x":"#.to_vec(), vec![b'['; 100_000]].concat(),
        vec![b'"'; 100_000],
        vec![b' '; 1_000_000],
        [b"{\"".to_vec(), vec![b'k'; 1_000_000], b"\":1}".to_vec()].concat(),
        (0..20_000).fold(b"{".to_vec(), |mut all, n| {
            all.extend_from_slice(format!("\"f{n}\":0,").as_bytes());
            all
        }),
        br#"{"action":"put","action":"get"}"#.to_vec(),
        payload(r#""value":"a","value":"b""#),
        payload(r#""value":"a","v\u0061lue":"b""#),
        payload(r#""value":1"#),
        payload(r#""value":{"a":"b"}"#),
        payload(r#""value":"\ud800""#),
        payload(r#""value":"\udc00\ud800""#),
        payload(r#""value":"\x""#),
        payload(r#""value":"a","key":"k","if_version":1e400"#),
        payload(r#""value":"a","key":"k","if_version":-1"#),
        payload(r#""value":"a","key":"k","if_version":99999999999999999999"#),
        payload(r#""value":"a","key":"k","if_version":"1""#),
        payload(r#""value":"a","key":"""#),
        payload(&format!(r#""value":"a","key":"{}""#, "k".repeat(1537))),
        payload(r#""value":"a","ttl_ms":1.5"#),
        payload(r#""value":"""#),
        [payload(r#""value":"a""#), b"{}".to_vec()].concat(),
        [payload(r#""value":"a""#), b"\0".to_vec()].concat(),
        payload("\"value\":\"\x1b[31m\""),
        payload("\"value\":\"\u{7f}\",\"limit\":1"),
        format!(r#"{{"action":"put","payload":{{"collection":"{long}","value":"v"}}}}"#).into(),
        format!(r#"{{"action":"{long}"}}"#).into(),
        br#"{"action":"put","payload":{"collection":"c","value":"v"}} garbage"#.to_vec(),
        b"{\"action\":\"put\",\"payload\":{\"collection\":\"c\",\"value\":\"\xff\"}}".to_vec(),
        b"action=put&collection=c&value=v".to_vec(),
        b"<command/>".to_vec(),
    ]
}

#[tokio::test]
async fn every_malformed_body_is_rejected_quickly_and_goes_no_further() {
    let node = start().await;
    node.get("/livez").await;
    for body in corpus() {
        let shown = String::from_utf8_lossy(&body[..body.len().min(60)]).into_owned();
        // Client and server run on this thread.
        let cpu_time = || Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap());
        let mut quickest = Duration::MAX;
        let mut response = None;
        for _ in 0..5 {
            let before = cpu_time();
            response = Some(node.post(body.clone()).await);
            quickest = quickest.min(cpu_time() - before);
        }
        let response = response.unwrap();
        assert_eq!(response.status, 400, "{shown}: {response:?}");
        assert!(quickest < QUICKLY, "{shown}: {quickest:?}");
        assert!(response.text.bytes().all(|b| (0x20..0x7f).contains(&b)), "{}", response.text);
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn bad_headers_are_rejected_and_go_no_further() {
    let node = start().await;
    let body = r#"{"action":"put","payload":{"collection":"c","value":"v"}}"#;
    let long = "k".repeat(256);
    for headers in [
        &[("Idempotency-Key", "")][..],
        &[("Idempotency-Key", "a b")],
        &[("Idempotency-Key", &long)],
        &[("Idempotency-Key", "a"), ("Idempotency-Key", "b")],
        &[("Rdb-Timeout-Ms", "0")],
        &[("Rdb-Timeout-Ms", "never")],
    ] {
        assert_eq!(node.post_with(body, headers).await.status, 400, "{headers:?}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_length_over_the_limit_is_rejected_before_a_byte_is_read() {
    let node = start().await;
    let mut socket = node.connect().await;
    let head = "POST /command HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999\r\n\r\n";
    socket.write_all(head.as_bytes()).await.unwrap();
    let response = read_until(&mut socket, "value_bytes_max").await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(response.contains("at most 6356992 bytes"), "{response}");
}

#[tokio::test]
async fn expect_continue_with_too_large_a_body_gets_413() {
    let node = start().await;
    let head = "POST /command HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999\r\n\
        Expect: 100-continue\r\n\r\n";
    let response = node.raw(head.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(!response.contains("100 Continue"), "{response}");
}

#[tokio::test]
async fn chunks_without_end_are_cut_off_at_the_limit() {
    let node = start_with(|options| options.value_bytes_max = 1000).await;
    let mut socket = node.connect().await;
    let head = "POST /command HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    socket.write_all(head.as_bytes()).await.unwrap();
    let chunk = format!("1000\r\n{}\r\n", "x".repeat(0x1000));
    for _ in 0..40 {
        socket.write_all(chunk.as_bytes()).await.unwrap();
    }
    let response = read_until(&mut socket, "value_bytes_max").await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

#[tokio::test]
async fn malformed_http_is_rejected() {
    let node = start().await;
    let body = r#"{"action":"put","payload":{"collection":"c","value":"v"}}"#;
    let length = body.len();
    let with =
        |headers: &str| format!("POST /command HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n{body}");
    let requests = [
        "GARBAGE\r\n\r\n".to_owned(),
        "\u{0}\u{0}\u{0}\r\n\r\n".to_owned(),
        "POST /command HTTP/9.9\r\n\r\n".to_owned(),
        with(&format!("Content-Length: {length}\r\nContent-Length: 3\r\n")),
        with("Content-Length: \r\n"),
        with("Content-Length: +5\r\n"),
        with("Content-Length: 5, 6\r\n"),
        with("Content-Length: 18446744073709551617\r\n"),
        with("Transfer-Encoding: xchunked\r\n"),
        with("Transfer-Encoding: chunked, identity\r\n"),
        with("X: a\r\n b\r\n"),
        with("X : a\r\n"),
        with("X: a\0b\r\n"),
        with(&format!("X: {}\r\n", "a".repeat(100_000))),
        with(&"X: a\r\n".repeat(1000)),
        format!("POST /{} HTTP/1.1\r\n\r\n", "a".repeat(100_000)),
    ];
    for request in requests {
        let mut socket = node.connect().await;
        // The server may close before all of it is sent.
        let _closed = socket.write_all(request.as_bytes()).await;
        let shown = &request[..request.len().min(80)];
        let response = read_until(&mut socket, "\r\n\r\n").await;
        let rejected = response.is_empty() || response.starts_with("HTTP/1.1 4");
        assert!(rejected, "{shown:?}: {response}");
    }
    assert_eq!(node.fake.calls(), 0);
}

/// A parser that used the other framing would take the tail for a separate request.
#[tokio::test]
async fn two_framings_of_one_body_smuggle_nothing_in() {
    let node = start().await;
    let smuggled = http1(r#"{"action":"put","payload":{"collection":"c","value":"v"}}"#);
    let length = 5 + smuggled.len();
    let framings = [
        format!("Content-Length: {length}\r\nTransfer-Encoding: chunked\r\n"),
        format!("Transfer-Encoding: chunked\r\nContent-Length: {length}\r\n"),
    ];
    for framing in framings {
        let head = format!("POST /command HTTP/1.1\r\nHost: localhost\r\n{framing}\r\n0\r\n\r\n");
        let responses = node.raw(format!("{head}{smuggled}").as_bytes()).await;
        assert_eq!(responses.matches("HTTP/1.1 ").count(), 1, "{framing}: {responses}");
        assert!(responses.starts_with("HTTP/1.1 400 "), "{framing}: {responses}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn pipelined_requests_get_their_responses_in_order() {
    let node = start().await;
    let get = http1(r#"{"action":"get","payload":{"collection":"c","value":"nope"}}"#);
    let mut socket = node.connect().await;
    socket.write_all(format!("{get}{}{get}", http1("{")).as_bytes()).await.unwrap();
    let mut responses = String::new();
    while responses.matches("HTTP/1.1 ").count() < 3 {
        responses += &read_until(&mut socket, "\r\n\r\n").await;
    }
    let statuses: Vec<_> = responses.split("HTTP/1.1 ").skip(1).map(|a| &a[..3]).collect();
    assert_eq!(statuses, ["200", "400", "200"]);
}

#[tokio::test]
async fn every_route_rejects_a_repeated_json_member() {
    let node = crate::auth::closed(crate::auth::rules("read", &[""])).await;
    for (line, body) in [
        ("POST /command", r#"{"action":"get","payload":{"collection":"c","key":"a","key":"b"}}"#),
        ("POST /put", r#"{"key":"a","val":1,"Val":2}"#),
        ("POST /v0/kv", r#"{"key":null,"key":"Yg=="}"#),
        ("POST /v1/txn/c", r#"{"compare":[],"compare":[]}"#),
        ("POST /v1/txn/c", r#"{"then":[{"get":{"key":"a"},"get":{"key":"b"}}]}"#),
        ("PUT /v1/collections/c", r#"{"history":{"max_bytes":1,"max_bytes":2}}"#),
        ("PATCH /v1/collections/c", r#"{"history":null,"history":{}}"#),
        ("POST /v1/collections/c/compact", r#"{"revision":1,"revision":2}"#),
        ("POST /v1/collections/c/load", r#"{"rows":[],"rows":[]}"#),
        ("PATCH /v1/cluster/settings", r#"{"replicas":1,"replicas":3}"#),
        ("POST /v1/groups", r#"{"replicas":1,"replicas":3}"#),
        ("POST /v1/shards/move", r#"{"shards":1,"shards":2,"to":1}"#),
        ("POST /v1/shards/unpin", r#"{"shards":1,"shards":2}"#),
        ("PUT /v1/auth/roles/r", r#"{"rules":[{"collection":"c","prefix":"a","prefix":""}]}"#),
        ("POST /v1/auth/tokens", r#"{"role":"app","role":"admin"}"#),
        ("PUT /v1/auth/certs/web", r#"{"role":"app","role":"admin"}"#),
        ("POST /v3/kv/put", r#"{"key":"YQ==","key":"Yg=="}"#),
        ("POST /v3/kv/txn", r#"{"compare":[{"key":"YQ=="}],"compare":[]}"#),
        ("POST /v3/kv/deleterange", r#"{"key":"YQ==","range_end":"Yg==","rangeEnd":"AA=="}"#),
    ] {
        let response = crate::auth::by("admin", &node, line, body).await;
        let names_cause =
            ["duplicate field", "twice"].iter().any(|cause| response.text.contains(cause));
        assert!(response.status == 400 && names_cause, "{line} {body}: {response:?}");
    }
    assert_eq!(node.fake.calls(), 0);
}
