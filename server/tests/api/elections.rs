//! Tests what a waiter of etcd's lock service counts against.

use std::time::Duration;

use api::auth::{ADMIN, Change, TokenHash};
use api::wire::etcd_lock::LockRequest;
use api::wire::etcd_lock::lock_client::LockClient;
use fake::Received;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request};

use crate::harness::{Node, start_with};

async fn lock(url: String, token: &str) -> Code {
    let mut request = Request::new(LockRequest { name: "l".into(), lease: 1 });
    request.metadata_mut().insert("token", token.parse().unwrap());
    LockClient::connect(url).await.unwrap().lock(request).await.unwrap_err().code()
}

async fn wait_for_calls(node: &Node, count: usize) {
    let received = async {
        while node.fake.received.lock().len() < count {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), received).await.unwrap();
}

#[tokio::test]
async fn a_waiter_counts_as_a_watch_of_its_principal_and_not_as_a_request() {
    let node = start_with(|options| {
        options.requests_max = 4;
        options.watches_max = 12;
    })
    .await;
    let hash = TokenHash::of("app");
    let token = Change::CreateToken { hash, role: ADMIN.into(), name: None, ttl_ms: None };
    node.fake.grant(&Change::Enable { hash: TokenHash::of("other"), closed: true }).unwrap();
    node.fake.grant(&token).unwrap();
    let url = format!("http://{}", node.address);
    for count in 1..=6 {
        tokio::spawn(lock(url.clone(), "app"));
        wait_for_calls(&node, count).await;
    }
    assert_eq!(lock(url.clone(), "app").await, Code::ResourceExhausted);
    let other = tokio::spawn(lock(url, "other"));
    wait_for_calls(&node, 7).await;
    other.abort();
    wait_for_calls(&node, 8).await;
    assert!(matches!(node.fake.received.lock()[7], Received::Withdraw(_)));
}
