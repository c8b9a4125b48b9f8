//! Tests how etcd's API reads requests that generated clients do not send.

use std::io::Read;

use api::limits::ETCD_REQUEST_BYTES_MAX;
use api::service::Transacted;
use api::wire::etcd::LeaseKeepAliveRequest;
use flate2::Compression;
use flate2::bufread::GzEncoder;
use http_body_util::BodyExt;
use prost::Message;
use serde_json::json;
use tonic::Code;

use crate::harness::{Node, start};

fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
}

/// Appends an unknown field, so that the message has `length` bytes.
fn padded(message: &impl Message, length: usize) -> Vec<u8> {
    let mut bytes = message.encode_to_vec();
    prost::encoding::bytes::encode(15, &vec![0; length - bytes.len() - 4], &mut bytes);
    assert_eq!(bytes.len(), length);
    bytes
}

/// Lets the next transaction succeed without results.
fn script_revision(node: &Node) {
    let results = Some(Vec::new());
    let read = Transacted { succeeded: true, revision: 1, results, replay: false, route: None };
    node.fake.script.lock().txns.push_back(read);
}

/// Makes a gRPC call, and returns its final status.
async fn call(node: &Node, method: &str, headers: &[(&str, &str)], body: Vec<u8>) -> Code {
    let http = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let mut request = http.post(format!("http://{}/etcdserverpb.{method}", node.address));
    for (name, value) in [("content-type", "application/grpc")].iter().chain(headers) {
        request = request.header(*name, *value);
    }
    let (head, body) = hyper::Response::from(request.body(body).send().await.unwrap()).into_parts();
    let body = body.collect().await.unwrap();
    Code::from_bytes(body.trailers().unwrap_or(&head.headers)["grpc-status"].as_bytes())
}

#[tokio::test]
async fn lease_requests_have_the_same_size_limit_as_others() {
    let node = start().await;
    let request = |length| framed(0, &padded(&LeaseKeepAliveRequest { id: -1 }, length));
    for method in ["Lease/LeaseKeepAlive", "Lease/LeaseTimeToLive"] {
        script_revision(&node);
        assert_eq!(call(&node, method, &[], request(ETCD_REQUEST_BYTES_MAX)).await, Code::Ok);
        let too_large = request(ETCD_REQUEST_BYTES_MAX + 1);
        assert_eq!(call(&node, method, &[], too_large).await, Code::InvalidArgument);
    }
}

#[tokio::test]
async fn gzip_is_accepted_up_to_the_size_limit_of_its_content() {
    let node = start().await;
    let request = |length| {
        let message = padded(&LeaseKeepAliveRequest { id: 1 }, length);
        let mut compressed = Vec::new();
        GzEncoder::new(&*message, Compression::fast()).read_to_end(&mut compressed).unwrap();
        framed(1, &compressed)
    };
    let largest = request(ETCD_REQUEST_BYTES_MAX);
    (0..3).for_each(|_| script_revision(&node));
    for (method, encoding, body, code) in [
        ("Lease/LeaseTimeToLive", "gzip", largest.clone(), Code::Ok),
        ("Lease/LeaseKeepAlive", "gzip", [largest.clone(), framed(0, b"")].concat(), Code::Ok),
        (
            "Lease/LeaseTimeToLive",
            "gzip",
            request(ETCD_REQUEST_BYTES_MAX + 1),
            Code::InvalidArgument,
        ),
        ("Lease/LeaseTimeToLive", "snappy", largest, Code::Unimplemented),
    ] {
        assert_eq!(call(&node, method, &[("grpc-encoding", encoding)], body).await, code);
    }
}

#[tokio::test]
async fn an_expired_or_malformed_call_never_reaches_the_node() {
    let node = start().await;
    let put = framed(0, b"\x0a\x01k");
    for timeout in ["0n", "1n"] {
        let code = call(&node, "KV/Put", &[("grpc-timeout", timeout)], put.clone()).await;
        assert_eq!(code, Code::DeadlineExceeded);
    }
    assert_eq!(call(&node, "Lease/LeaseGrant", &[], Vec::new()).await, Code::InvalidArgument);
    for media_type in ["text/plain", "application/grpc-web"] {
        let headers = [("content-type", media_type)];
        assert_eq!(node.send("POST /etcdserverpb.KV/Put", &headers, &put).await.status, 415);
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn leases_are_listed_with_the_earliest_expiry_first() {
    let node = start().await;
    for (id, ttl) in [(1, 30), (2, 10), (3, 20)] {
        let grant = json!({"ID": id, "TTL": ttl}).to_string();
        node.send("POST /v3/lease/grant", &[], grant.as_bytes()).await;
    }
    script_revision(&node);
    let listed = node.send("POST /v3beta/lease/leases", &[], b"").await.json();
    assert_eq!(listed["leases"], json!([{"ID": "2"}, {"ID": "3"}, {"ID": "1"}]));
}
