//! Tests requests for snapshots.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::Unavailable;
use api::status::{GroupStatus, Status};

use crate::harness::{Node, Response, start, start_with};

const PATH: &str = "/v1/snapshots";

async fn send(node: &Node) -> Response {
    let request = node.http.post(node.url(PATH)).header("accept", "application/problem+json");
    Response::read(request.send().await.unwrap()).await
}

#[tokio::test]
async fn the_response_says_what_the_snapshots_will_hold() {
    let node = start().await;
    let group = |gid, applied| GroupStatus { gid, applied, ..GroupStatus::default() };
    let groups = vec![group(0, 9), group(1, 1234)];
    let known = Status { node: "n1".to_owned(), groups, ..Status::default() };
    *node.fake.known.lock() = Some(known);
    let response = send(&node).await;
    assert_eq!(response.status, 202);
    let expected = r#"{"node":"n1","groups":[{"gid":0,"index":9},{"gid":1,"index":1234}]}"#;
    assert_eq!(response.text, expected);
    assert_eq!(response.header("content-type"), Some("application/json"));
    assert_eq!(response.header("rdb-served-by"), Some("n1"));
    assert_eq!(send(&node).await.text, expected, "the request may be repeated");
    assert_eq!(node.fake.snapshot_requests.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn an_error_of_the_node_is_a_problem_document() {
    let node = start().await;
    let reason = "waiting for n2".to_owned();
    *node.fake.snapshot_error.lock() = Some(Unavailable::NotReady { reason }.into());
    let response = send(&node).await;
    assert_eq!((response.status, response.header("rdb-applied")), (503, Some("no")));
    assert_eq!(response.header("retry-after"), Some("1"));
    let problem = response.json();
    assert_eq!(problem["code"], "not_ready");
    assert!(problem["detail"].as_str().unwrap().contains("waiting for n2"), "{problem}");
}

#[tokio::test]
async fn only_post_requests_snapshots() {
    let node = start().await;
    for request in [node.http.get(node.url(PATH)), node.http.put(node.url(PATH))] {
        let response = Response::read(request.send().await.unwrap()).await;
        assert_eq!((response.status, response.header("allow")), (405, Some("POST")));
    }
    assert_eq!(node.fake.snapshot_requests.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_stopping_node_takes_no_snapshot_request() {
    let node = start_with(|options| options.drain_notice = Duration::from_secs(10)).await;
    node.shutdown.cancel();
    while node.get("/readyz").await.status == 200 {
        tokio::task::yield_now().await;
    }
    let response = send(&node).await;
    assert_eq!((response.status, &response.json()["code"]), (503, &"stopping".into()));
    assert_eq!(node.fake.snapshot_requests.load(Ordering::SeqCst), 0);
}
