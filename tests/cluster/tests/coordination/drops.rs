//! Tests requests that continue after their collection was dropped.

use tests::{Cluster, Options};

use super::LONG;

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_replayed_and_a_list_fails() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(4)).await;
    let client = cluster.library();
    let http = &cluster.node(0).client;
    let lease = client.lease("c", LONG).await.unwrap();
    // In a hashed collection, most of these keys would belong to other groups.
    let put_all = async |is_retry: bool| {
        for key in ["a", "b", "c", "d", "e", "f", "leased"] {
            let keyed = client.with_idempotency_key(key);
            let keyed = if key == "leased" { keyed.with_lease(lease.id()) } else { keyed };
            assert_eq!(keyed.kv("c").put(key, "v").await.unwrap().replay, is_retry, "{key}");
        }
    };
    put_all(false).await;
    let first_page = http.page("/v1/kv/c?limit=1").await.unwrap().json();

    assert_eq!(http.request("DELETE", "/v1/collections/c", "").await.unwrap().status, 204);

    put_all(true).await;
    let next = format!("/v1/kv/c?limit=1&cursor={}", first_page["cursor"].as_str().unwrap());
    assert_eq!(http.page(&next).await.unwrap().header("rdb-error"), "dropped");
}
