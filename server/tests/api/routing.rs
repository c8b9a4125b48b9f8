//! Tests the cases in which the defaults of axum and tonic differ from what the server promises.

use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::{LeaseGrantRequest, LeaseRevokeRequest};
use tonic::Code;

use crate::harness::start;

#[tokio::test]
async fn an_empty_placeholder_reaches_its_handler() {
    let node = start().await;
    for path in ["/v1/kv/", "/v1/kv//k", "/v1/kv/c/", "/v1/leases/c/", "/v1/collections/"] {
        assert_eq!(node.get(path).await.header("rdb-error"), Some("bad_request"), "{path}");
    }
}

#[tokio::test]
async fn a_path_that_only_begins_like_a_method_is_unimplemented() {
    let node = start().await;
    for path in [
        "/rdb.v1.",
        "/rdb.v1.K",
        "/rdb.v1.Kv/",
        "/rdb.v1.Kv/Txn/",
        "/rdb.v1.Watch/Other",
        "/dkv.v0.KV/Get",
        "/etcdserverpb.KV/RangeOfAll",
        "/etcdserverpb.Lease/Lease",
        "/v3lockpb.Lock/TryLock",
    ] {
        let response =
            node.send(&format!("POST {path}"), &[("content-type", "application/grpc")], b"").await;
        assert_eq!(response.header("grpc-status"), Some("12"), "{path}");
    }
    for path in ["/v3/", "/v3/kv", "/v3/kv/put/", "/v3/auth/user/add"] {
        assert_eq!(node.send(&format!("POST {path}"), &[], b"").await.status, 501, "{path}");
    }
}

#[tokio::test]
async fn a_head_has_the_length_of_the_value_unless_it_is_not_modified() {
    let node = start().await;
    node.send("PUT /v1/kv/c/k", &[], b"value").await;
    assert_eq!(node.send("HEAD /v1/kv/c/k", &[], b"").await.header("content-length"), Some("5"));
    let cached = node.send("HEAD /v1/kv/c/k", &[("if-none-match", "*")], b"").await;
    assert_eq!((cached.status, cached.header("content-length")), (304, None));
}

#[tokio::test]
async fn an_error_of_a_generated_etcd_server_keeps_its_code_and_metrics() {
    let node = start().await;
    let mut client = LeaseClient::connect(format!("http://{}", node.address)).await.unwrap();
    let too_long = client.lease_grant(LeaseGrantRequest { ttl: i64::MAX, id: 0 }).await;
    assert_eq!(too_long.unwrap_err().code(), Code::OutOfRange);
    let missing = client.lease_revoke(LeaseRevokeRequest { id: 0 }).await.unwrap_err();
    assert_eq!(missing.message(), "etcdserver: requested lease not found");
    assert_eq!(missing.metadata().get("rdb-code").unwrap(), "no_such_lease");
    let counted = r#"rdb_requests_total{api="etcd",op="lease",code="no_such_lease"} 1"#;
    assert!(node.get("/metrics").await.text.contains(counted));
}
