//! Tests watches, leases and locks against endpoints that send scripted responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::lease::Loss;
use client::watch::Options;
use client::{Client, Keys};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::cluster::builder;

const TTL: Duration = Duration::from_secs(2);
const GRANT: &str = r#"{"lease":"00000000000000ff","ttl_ms":2000}"#;

/// The request lines that the endpoints have received.
type Requests = Arc<Mutex<Vec<String>>>;

/// A raw response, and whether the connection stays open after it.
type Reply = (String, bool);

/// Starts two endpoints. `script` gets the number and the first line of each request.
async fn scripted(script: fn(usize, &str) -> Reply) -> (Client, Requests) {
    let (requests, mut addresses) = (Requests::default(), Vec::<SocketAddr>::new());
    for _ in 0..2 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap());
        let requests = Arc::clone(&requests);
        tokio::spawn(async move {
            let mut open = Vec::new();
            loop {
                let mut socket = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while socket.read_line(&mut head).await.unwrap_or(0) > 2 {}
                let Some(line) = head.lines().next() else { continue };
                let length = head.lines().find_map(|it| it.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                let _closed = socket.read_exact(&mut body).await;
                let number = requests.lock().len();
                requests.lock().push(line.to_owned());
                let (response, stays_open) = script(number, line);
                let _closed = socket.write_all(response.as_bytes()).await;
                open.extend(stays_open.then_some(socket));
            }
        });
    }
    (builder(&addresses).build().unwrap(), requests)
}

fn reply(status: u16, headers: &str, body: &str) -> Reply {
    (format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}"), false)
}

fn problem(status: u16, code: &str, retryable: bool) -> String {
    format!(r#"{{"status":{status},"code":"{code}","detail":"no","retryable":{retryable}}}"#)
}

fn rejected(status: u16, code: &str) -> Reply {
    reply(status, "rdb-applied: no\r\n", &problem(status, code, false))
}

fn message(version: u64, value: &str) -> String {
    let event = format!(r#"{{"type":"put","key":"k","value":"{value}","version":{version}}}"#);
    format!("{{\"cursor\":\"{version}\",\"events\":[{event}]}}\n")
}

#[tokio::test]
async fn a_watch_resumes_after_its_last_whole_message_and_ends_at_a_permanent_error() {
    let (client, requests) = scripted(|number, _| {
        let error = |code, retryable| format!("{{\"error\":{}}}\n", problem(410, code, retryable));
        match number {
            0 => reply(200, "", &(message(1, "a") + r#"{"cursor":"2","eve"#)),
            1 => reply(502, "", "bad gateway"),
            2 => reply(200, "", &(message(2, &"b".repeat(3 << 20)) + &error("no_leader", true))),
            _ => reply(200, "", &(message(3, "c") + &error("compacted", false))),
        }
    })
    .await;
    let watch = client.watch("c", Options::new(Keys::prefix(b"k \xff"))).await.unwrap();
    let mut items: Vec<_> = watch.collect().await;
    assert_eq!(items.pop().unwrap().unwrap_err().code(), Some("compacted"));
    let rows = items.into_iter().flat_map(|batch| batch.unwrap().events).map(|event| event.row);
    let seen: Vec<_> = rows.map(|row| (row.version, row.value.len())).collect();
    assert_eq!(seen, [(1, 1), (2, 3 << 20), (3, 1)]);
    let line = |cursor| format!("GET /v1/watch/c?format=ndjson&prefix=k%20%FF{cursor} HTTP/1.1");
    assert_eq!(*requests.lock(), ["", "&cursor=1", "&cursor=1", "&cursor=2"].map(line));
}

#[tokio::test]
async fn a_watch_leaves_a_silent_node() {
    let (client, _) =
        scripted(|number, _| (reply(200, "", &message(number as u64, "v")).0, true)).await;
    let watch = client.watch("c", Options::default()).await.unwrap();
    let cursors: Vec<_> = watch.take(2).map_ok(|it| it.cursor).try_collect().await.unwrap();
    assert_eq!(cursors, ["0", "1"]);
}

#[tokio::test]
async fn a_lease_is_lost_when_its_renewals_get_no_response() {
    let (client, requests) = scripted(|_, line| match line.contains("/renew") {
        true => (String::new(), true),
        false => reply(201, "", GRANT),
    })
    .await;
    let start = Instant::now();
    let lease = client.lease("c", TTL).await.unwrap();
    assert_eq!(lease.lost().await, Loss::Unconfirmed);
    assert!(start.elapsed() >= TTL && requests.lock().len() > 1);
    assert_eq!(lease.loss(), Some(Loss::Unconfirmed));
}

#[tokio::test]
async fn a_lease_is_lost_when_a_renewal_is_rejected() {
    let (client, _) = scripted(|number, _| match number {
        0..3 => reply(200, "", GRANT),
        _ => rejected(404, "no_such_lease"),
    })
    .await;
    let loss = client.lease("c", TTL).await.unwrap().lost().await;
    assert!(matches!(&loss, Loss::Rejected(it) if it.code() == Some("no_such_lease")), "{loss}");
}

#[tokio::test]
async fn a_queued_lock_is_requested_again_and_notices_a_forced_release() {
    let (client, _) = scripted(|number, line| match (number, line.split_once("/v1/locks")) {
        (_, None) => reply(200, "", GRANT),
        (_, Some(("GET ", _))) => rejected(404, "not_found"),
        (0..3, _) => reply(202, "", r#"{"key":"n/ff"}"#),
        _ => reply(200, "", r#"{"key":"n/ff","token":12}"#),
    })
    .await;
    let lock = client.lock("c", "n", TTL).await.unwrap();
    assert_eq!((lock.token(), lock.lost().await), (12, Loss::Released));
}
