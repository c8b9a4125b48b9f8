//! Tests the client library on a real node: its examples, and rows of arbitrary bytes.

#[expect(dead_code, reason = "the test connects instead of the example's `main`")]
#[path = "../../../client/examples/registry.rs"]
mod registry;
#[expect(dead_code, reason = "the test connects instead of the example's `main`")]
#[path = "../../../client/examples/rows.rs"]
mod rows;

use tests::{Cluster, Options};

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_run_repeatedly() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    for _ in 0..2 {
        rows::run(&client).await.unwrap();
        registry::run(&client).await.unwrap();
    }
    assert_eq!(client.kv("users").get("alice/logins").await.unwrap().unwrap().value, "2");
}
