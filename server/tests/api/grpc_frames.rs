//! Tests how gRPC's messages are framed, with bodies that no generated client sends.

use std::time::Duration;

use api::wire::kv;
use bytes::Bytes;
use fake::Fault;
use futures::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use prost_reflect::DescriptorPool;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::grpc::client;
use crate::harness::{Node, start, start_with};

const PUT: &str = "/rdb.v1.Kv/Put";

fn request() -> kv::PutRequest {
    let (collection, key, value) = ("c".into(), "k".into(), "v".into());
    kv::PutRequest { collection, key, value, ..Default::default() }
}

fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
}

/// Sends each piece as a frame. Returns the status and `rdb-code` of a call that fails at once.
async fn call(
    node: &Node,
    path: &str,
    encoding: &str,
    pieces: Vec<Vec<u8>>,
) -> Option<(Code, String)> {
    let frames = pieces.into_iter().map(|it| Ok::<_, std::io::Error>(Frame::data(Bytes::from(it))));
    let http = reqwest::Client::builder().http2_prior_knowledge().build().unwrap();
    let sent = http
        .post(node.url(path).replace("localhost", "127.0.0.1"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding)
        .body(reqwest::Body::wrap(StreamBody::new(stream::iter(frames))));
    let response = sent.send().await.unwrap();
    let headers = response.headers();
    assert_eq!(headers["content-type"], "application/grpc");
    let code = Code::from_bytes(headers.get("grpc-status")?.as_bytes());
    assert_eq!(headers["rdb-applied"], "no");
    Some((code, headers["rdb-code"].to_str().unwrap().to_owned()))
}

#[tokio::test]
async fn a_broken_request_has_its_status_and_never_reaches_the_node() {
    let (node, message) = (start().await, request().encode_to_vec());
    let whole = framed(0, &message);
    for (path, encoding, body, code) in [
        (PUT, "identity", Vec::new(), Code::Internal),
        (PUT, "identity", whole[..3].to_vec(), Code::Internal),
        (PUT, "identity", whole[..whole.len() - 1].to_vec(), Code::Internal),
        (PUT, "identity", [&whole[..], &[0]].concat(), Code::Internal),
        (PUT, "identity", [whole.clone(), framed(0, b"\xff")].concat(), Code::Internal),
        (PUT, "identity", framed(0, b"\xff"), Code::Internal),
        (PUT, "identity", framed(1, &message), Code::Internal),
        (PUT, "identity", framed(2, &message), Code::Internal),
        (PUT, "identity", b"\0\xff\xff\xff\xff".to_vec(), Code::OutOfRange),
        (PUT, "gzip", whole.clone(), Code::Unimplemented),
        ("/rdb.v1.Kv/Txn", "identity", framed(0, b"\xff"), Code::InvalidArgument),
        ("/rdb.v1.Kv/Other", "identity", whole.clone(), Code::Unimplemented),
    ] {
        let ours = if code == Code::OutOfRange { "too_large" } else { "bad_request" };
        let failed = call(&node, path, encoding, vec![body.clone()]).await;
        assert_eq!(failed, Some((code, ours.to_owned())), "{path} {encoding} {body:?}");
    }
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_message_may_arrive_in_pieces_and_only_the_first_one_runs() {
    let node = start().await;
    let bytes = framed(0, &request().encode_to_vec()).repeat(2);
    let pieces = bytes.iter().map(|byte| vec![*byte]).collect();
    assert_eq!(call(&node, PUT, "identity", pieces).await, None);
    assert_eq!((node.fake.calls(), node.fake.value("c", b"k").unwrap()), (1, "v".into()));
}

#[tokio::test]
async fn every_method_that_reflection_describes_is_served() {
    let node = start().await;
    for service in DescriptorPool::decode(kv::DESCRIPTORS).unwrap().services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let code = call(&node, &path, "identity", Vec::new()).await.map(|(code, _)| code);
            assert_eq!(code, (!method.is_client_streaming()).then_some(Code::Internal), "{path}");
        }
    }
}

#[tokio::test]
async fn a_canceled_write_keeps_its_admission_while_it_runs() {
    let node = start_with(|options| options.requests_max = 1).await;
    let (mut first, mut second) = (client(&node).await, client(&node).await);
    node.fake.plan([Fault::Slow(Duration::from_secs(3600))]);
    let put = tokio::spawn(async move { first.put(request()).await });
    let gone = r#"rdb_requests_total{api="grpc",op="put",code="client_gone"} 1"#;
    let canceled = async {
        while node.fake.calls() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
        put.abort();
        while !node.get("/metrics").await.text.contains(gone) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(60), canceled).await.unwrap();
    assert_eq!(
        second.put(request()).await.unwrap_err().metadata().get("rdb-code").unwrap(),
        "busy"
    );
}
