//! Tests shutdown: open requests finish, and no new ones begin.

use std::time::Duration;

use fake::Fault;
use server::Drained;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::clock::simulate_time;
use crate::harness::{http1, read_to_close, read_until, start, start_with};

const PUT: &str = r#"{"action":"put","payload":{"collection":"c","key":"k","value":"v"}}"#;

#[tokio::test]
async fn requests_at_hand_are_finished_and_idle_connections_closed() {
    let node = start().await;
    let mut idle = node.connect().await;
    idle.write_all(http1(PUT).as_bytes()).await.unwrap();
    read_until(&mut idle, "\"v\"}").await;
    let mut fresh = node.connect().await;
    let mut busy = node.connect().await;
    node.fake.plan([Fault::Slow(Duration::from_millis(300))]);
    busy.write_all(http1(PUT).as_bytes()).await.unwrap();
    while node.fake.calls() < 2 {
        sleep(Duration::from_millis(5)).await;
    }
    node.shutdown.cancel();
    assert_eq!(read_to_close(&mut idle).await, "");
    assert_eq!(read_to_close(&mut fresh).await, "");
    let response = read_to_close(&mut busy).await;
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    assert_eq!(node.task.await.unwrap(), Drained { cut: 0, abandoned: 0 });
    assert!(TcpStream::connect(node.address).await.is_err());
}

#[tokio::test]
async fn draining_cuts_a_request_that_exceeds_the_drain_time() {
    simulate_time();
    let node = start_with(|options| options.drain_time = Duration::from_millis(200)).await;
    node.fake.plan([Fault::Held]);
    let mut busy = node.connect().await;
    busy.write_all(http1(PUT).as_bytes()).await.unwrap();
    while node.fake.calls() == 0 {
        sleep(Duration::from_millis(5)).await;
    }
    let started = Instant::now();
    node.shutdown.cancel();
    assert_eq!(node.task.await.unwrap(), Drained { cut: 1, abandoned: 1 });
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(read_to_close(&mut busy).await, "");
}

#[tokio::test]
async fn paused_clients_are_cut_before_the_drain_time() {
    simulate_time();
    let node = start().await;
    let request = http1(PUT);
    let mut uploading = node.connect().await;
    uploading.write_all(&request.as_bytes()[..request.len() - 1]).await.unwrap();
    // It has sent its preface and settings, and never acknowledges the end of the connection.
    let mut idle = node.connect().await;
    idle.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    read_until(&mut idle, "\x04").await;
    assert_eq!(node.post(PUT).await.status, 200);

    node.shutdown.cancel();

    assert_eq!(node.task.await.unwrap(), Drained { cut: 0, abandoned: 0 });
    assert_eq!(node.counters.cut_drain.get(), 2);
}

#[tokio::test]
async fn a_slow_upload_and_a_slow_write_outlast_the_wait_for_a_paused_client() {
    simulate_time();
    let node = start().await;
    node.fake.plan([Fault::Slow(Duration::from_secs(4))]);
    let request = http1(PUT);
    let (start, rest) = request.as_bytes().split_at(request.len() - 4);
    let mut uploading = node.connect().await;
    uploading.write_all(start).await.unwrap();
    let mut writing = node.connect().await;
    writing.write_all(request.as_bytes()).await.unwrap();
    while node.fake.calls() == 0 {
        sleep(Duration::from_millis(5)).await;
    }

    node.shutdown.cancel();
    for byte in rest {
        sleep(Duration::from_secs(1)).await;
        uploading.write_all(&[*byte]).await.unwrap();
    }

    for mut socket in [uploading, writing] {
        let response = read_to_close(&mut socket).await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    }
}

#[tokio::test]
async fn readiness_fails_before_the_listener_closes() {
    let notice = Duration::from_secs(10);
    let node = start_with(|options| options.drain_notice = notice).await;
    node.shutdown.cancel();
    sleep(Duration::from_millis(50)).await;
    let ready = node.get("/readyz").await;
    assert_eq!(ready.status, 503);
    assert!(ready.text.contains("[-]accepting failed: the node is stopping"), "{}", ready.text);
    assert_eq!(node.post(PUT).await.status, 200, "requests are still served");
    tokio::time::pause();
    tokio::time::advance(notice).await;
    tokio::time::resume();
    assert_eq!(node.task.await.unwrap(), Drained { cut: 0, abandoned: 0 });
}

#[tokio::test]
async fn a_server_that_is_dropped_takes_its_connections_with_it() {
    let node = start().await;
    let mut socket = node.connect().await;
    socket.write_all(http1(PUT).as_bytes()).await.unwrap();
    read_until(&mut socket, "\"v\"}").await;
    node.task.abort();
    assert_eq!(read_to_close(&mut socket).await, "");
}
