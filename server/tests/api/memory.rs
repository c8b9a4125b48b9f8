//! Tests requests at a node whose memory budgets are used up.

use runtime::budget::{MemoryBudget, Reservation};
use runtime::memory::NodeMemory;
use serde_json::json;

use crate::harness::{Response, start_with};

fn fill(budget: &MemoryBudget) -> Reservation {
    let mut all = Reservation::default();
    assert!(budget.grow(&mut all, budget.capacity() - budget.used()));
    all
}

#[tokio::test]
async fn full_budgets_reject_only_large_requests_and_only_before_they_apply() {
    let memory = NodeMemory::default();
    let node = start_with(|options| {
        options.memory = memory.clone();
        options.request_timeout = std::time::Duration::from_millis(200);
    })
    .await;
    let large = "v".repeat(100_000);
    let send = async |method: &str, path: &str, body: &str| {
        let request = node.http.request(method.parse().unwrap(), node.url(path));
        Response::read(request.body(body.to_owned()).send().await.unwrap()).await
    };
    assert_eq!(send("PUT", "/v1/kv/c/large", &large).await.status, 204);

    let responses = fill(&memory.responses);
    let put = json!({"action": "put", "payload": {"collection": "c", "key": "k", "value": large}});
    assert_eq!(send("POST", "/command", &put.to_string()).await.status_and_code(), (429, "busy"));
    assert_eq!(send("GET", "/v1/kv/c/large", "").await.status_and_code(), (429, "busy"));
    let requests = fill(&memory.requests);
    assert_eq!(send("PUT", "/v1/kv/c/k", &large).await.status_and_code(), (429, "busy"));
    assert_eq!(send("GET", "/v1/kv/c/k", "").await.status, 404);
    assert_eq!(send("PUT", "/v1/kv/c/k", "small").await.status, 204);
    assert_eq!(send("GET", "/v1/kv/c/k", "").await.text, "small");

    drop((requests, responses));
    assert_eq!(send("GET", "/v1/kv/c/large", "").await.text, large);
}
