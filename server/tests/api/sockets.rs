//! Tests slow, silent and numerous peers.

use std::time::Duration;

use fake::Fault;
use nix::time::ClockId;
use server::options::Timeouts;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

use crate::clock::simulate_time;
use crate::harness::{Node, http1, read_to_close, read_until, start, start_with};

const PUT: &str = r#"{"action":"put","payload":{"collection":"c","key":"k","value":"v"}}"#;

/// Sends one byte at a time until the server closes the connection.
async fn trickle(node: &Node, bytes: &str) -> Duration {
    let mut socket = node.connect().await;
    let started = Instant::now();
    for byte in bytes.bytes().cycle() {
        if socket.write_all(&[byte]).await.is_err() || started.elapsed() > Duration::from_secs(5) {
            break;
        }
        sleep(Duration::from_millis(20)).await;
    }
    started.elapsed()
}

async fn short_timeouts() -> Node {
    start_with(|options| {
        options.timeouts.header = Duration::from_millis(300);
        options.timeouts.body = Duration::from_millis(300);
        options.timeouts.idle = Duration::from_millis(600);
    })
    .await
}

#[tokio::test]
async fn heads_that_trickle_in_are_cut_off() {
    simulate_time();
    let node = short_timeouts().await;
    let took = trickle(&node, "POST /command HTTP/1.1\r\nX-Header: aaaaaaaaaaaaaaaaaaaaaaaa").await;
    assert!(took < Duration::from_secs(5), "{took:?}");
    assert_eq!(node.counters.cut_slow.get(), 1);
}

#[tokio::test]
async fn a_silent_new_connection_gets_the_idle_timeout() {
    let node = short_timeouts().await;
    let opened = Instant::now();
    let mut socket = node.connect().await;
    assert_eq!(read_to_close(&mut socket).await, "");
    assert!(opened.elapsed() >= Duration::from_millis(600), "{:?}", opened.elapsed());
    assert_eq!(node.counters.cut_slow.get(), 0, "it is closed, not cut");
}

#[tokio::test]
async fn bodies_that_stall_get_408_and_are_cut_off() {
    let node = short_timeouts().await;
    let mut socket = node.connect().await;
    let head = "POST /command HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{";
    socket.write_all(head.as_bytes()).await.unwrap();
    let response = read_to_close(&mut socket).await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn between_requests_a_connection_may_wait_longer_than_within_one() {
    let node = start_with(|options| {
        options.timeouts.header = Duration::from_millis(300);
        options.timeouts.body = Duration::from_millis(300);
    })
    .await;
    let mut socket = node.connect().await;
    for pause_ms in [0, 450] {
        sleep(Duration::from_millis(pause_ms)).await;
        socket.write_all(http1(PUT).as_bytes()).await.unwrap();
        let response = read_until(&mut socket, "\"v\"}").await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    }
    tokio::time::pause();
    tokio::time::advance(Timeouts::default().idle).await;
    tokio::time::resume();
    assert_eq!(read_to_close(&mut socket).await, "");
    assert_eq!(node.counters.cut_slow.get(), 0);
}

#[tokio::test]
async fn a_connection_on_which_nothing_moves_is_cut() {
    simulate_time();
    let node = start_with(|options| options.timeouts.stall = Duration::from_millis(300)).await;
    node.fake.plan([Fault::Held]);
    let mut socket = node.connect().await;
    socket.write_all(http1(PUT).as_bytes()).await.unwrap();
    let started = Instant::now();
    assert_eq!(read_to_close(&mut socket).await, "");
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(node.counters.cut_slow.get(), 1);
}

#[tokio::test]
async fn a_write_whose_client_hangs_up_is_finished() {
    let node = start().await;
    node.fake.plan([Fault::Held]);
    let mut socket = node.connect().await;
    socket.write_all(http1(PUT).as_bytes()).await.unwrap();
    while node.fake.calls() == 0 {
        sleep(Duration::from_millis(5)).await;
    }
    drop(socket);
    // The server notices the hangup meanwhile.
    sleep(Duration::from_millis(200)).await;
    node.fake.resume();
    let written = async {
        while node.fake.value("c", b"k").is_none() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), written).await.expect("the write is finished");
    assert_eq!(node.fake.value("c", b"k").unwrap(), "v");
}

#[tokio::test]
async fn a_request_whose_client_hangs_up_midway_is_none() {
    let node = start().await;
    let mut socket = node.connect().await;
    let whole = http1(PUT);
    socket.write_all(&whole.as_bytes()[..whole.len() - 1]).await.unwrap();
    drop(socket);
    sleep(Duration::from_millis(100)).await;
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn beyond_the_connections_limit_they_are_closed_at_once() {
    let node = start_with(|options| options.connections_max = 2).await;
    let mut kept = Vec::new();
    for _ in 0..2 {
        let mut socket = node.connect().await;
        socket.write_all(http1("{").as_bytes()).await.unwrap();
        read_until(&mut socket, "JSON object").await;
        kept.push(socket);
    }
    let mut rejected = node.connect().await;
    assert_eq!(read_to_close(&mut rejected).await, "");
    assert_eq!(node.counters.refused_full.get(), 1);
    drop(kept.pop());
    sleep(Duration::from_millis(100)).await;
    let mut socket = node.connect().await;
    socket.write_all(http1("{").as_bytes()).await.unwrap();
    assert!(read_until(&mut socket, "JSON object").await.starts_with("HTTP/1.1 400 "));
    assert_eq!(node.counters.accepted.get(), 3);
}

#[tokio::test]
async fn one_peer_may_not_take_all_connections() {
    let node = start_with(|options| options.connections_per_peer_max = 1).await;
    let mut first = node.connect().await;
    first.write_all(http1("{").as_bytes()).await.unwrap();
    read_until(&mut first, "JSON object").await;
    let mut second = node.connect().await;
    assert_eq!(read_to_close(&mut second).await, "");
    assert_eq!(node.counters.refused_peer.get(), 1);
}

#[tokio::test]
async fn a_hundred_slow_peers_do_not_slow_the_others() {
    simulate_time();
    let node = start().await;
    let mut slow = Vec::new();
    for _ in 0..100 {
        let mut socket = node.connect().await;
        socket.write_all(b"POST /command HTTP/1.1\r\nContent-Length: 9\r\n\r\n{").await.unwrap();
        slow.push(socket);
    }

    // Simulated time shows a request that waits, and CPU time one that competes with a busy loop.
    let cpu_time = || Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap());
    let mut times = Vec::new();
    for _ in 0..20 {
        let started = Instant::now();
        let cpu_before = cpu_time();
        assert_eq!(node.post(PUT).await.status, 200);
        times.push(started.elapsed().max(cpu_time() - cpu_before));
    }
    times.sort();
    assert!(times[10] < Duration::from_millis(50), "{times:?}");
}

#[tokio::test]
async fn plain_http2_is_spoken_to_who_speaks_it() {
    let node = start().await;
    let client = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let url = format!("http://{}/command", node.address);
    let requests = (0..200).map(|_| client.post(&url).body(PUT).send());
    let mut responses = tokio::task::JoinSet::new();
    requests.for_each(|request| {
        responses.spawn(request);
    });
    while let Some(response) = responses.join_next().await {
        let response = response.unwrap().unwrap();
        assert_eq!(response.version(), reqwest::Version::HTTP_2);
        assert_eq!(response.status(), 200);
    }
}
