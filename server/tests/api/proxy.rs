//! Tests that request ids and retry marks are trusted from the proxy only.

use std::path::Path;

use fake::Fault;
use pki::{Ca, Issued, Leaf};
use prost::Message;

use api::wire::gateway;
use api::{GroupId, Unavailable};

use crate::harness::{Node, start_mutual};

const APPEND: &str = r#"{"action":"append","payload":{"collection":"c","key":"k","value":"x"}}"#;

/// [`APPEND`] as a gRPC message.
const APPEND_CALL: &[u8] = b"\0\0\0\0\x09\x0a\x01c\x12\x01k\x1a\x01x";

fn issue(ca: &Ca, role: &str) -> Issued {
    ca.issue(&Leaf { role: Some(role), ..Leaf::node("holder") })
}

fn caller(ca: &Ca, node: &Node, role: Option<&str>) -> reqwest::Client {
    let root = reqwest::Certificate::from_pem(ca.pem.as_bytes()).unwrap();
    let builder =
        reqwest::Client::builder().tls_certs_only([root]).resolve("localhost", node.address);
    match role.map(|role| issue(ca, role)) {
        Some(Issued { cert, key_pem }) => {
            let both = cert.pem() + &key_pem;
            builder.identity(reqwest::Identity::from_pem(both.as_bytes()).unwrap())
        }
        None => builder,
    }
    .build()
    .unwrap()
}

async fn mutual(folder: &Path) -> (Node, Ca) {
    let ca = Ca::generate();
    let Issued { cert, key_pem } = issue(&ca, "node");
    std::fs::write(folder.join("chain.pem"), cert.pem()).unwrap();
    std::fs::write(folder.join("key.pem"), key_pem).unwrap();
    std::fs::write(folder.join("ca.pem"), &ca.pem).unwrap();
    (start_mutual(folder).await, ca)
}

/// Sends an append twice with the same proxy id, and returns the last response body.
async fn after_two(node: &Node, http: &reqwest::Client, name: &str) -> String {
    let mut last = String::new();
    for _ in 0..2 {
        let request = http.post(node.url("/command")).header("rdb-proxy-request", name);
        let response = request.body(APPEND).send().await.unwrap();
        assert_eq!(response.status().as_u16(), 200);
        last = response.text().await.unwrap();
    }
    last
}

#[tokio::test]
async fn only_the_proxys_certificate_makes_its_names_count() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let name = "1700000000000-a";
    let proxy = caller(&ca, &node, Some("proxy"));
    let row = |value: &str| format!(r#"{{"collection":"c","key":"k","value":"{value}"}}"#);
    assert_eq!(after_two(&node, &proxy, name).await, row("x"));
    for (role, value) in [(None, "xxx"), (Some("client"), "xxxxx"), (Some("node"), "xxxxxxx")] {
        let other = caller(&ca, &node, role);
        assert_eq!(after_two(&node, &other, name).await, row(value), "as {role:?}");
    }
    let request = proxy.post(node.url("/command")).header("rdb-proxy-request", "no time");
    assert_eq!(request.body(APPEND).send().await.unwrap().status().as_u16(), 400);
}

#[tokio::test]
async fn a_failed_write_that_the_proxy_retried_reports_an_unknown_outcome() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let proxy = caller(&ca, &node, Some("proxy"));
    let anyone = caller(&ca, &node, None);
    let read = r#"{"action":"get","payload":{"collection":"c","key":"k"}}"#;
    for (http, repeat, body, applied) in [
        (&proxy, false, APPEND, "no"),
        (&proxy, true, APPEND, "unknown"),
        (&proxy, true, "{", "unknown"),
        (&proxy, true, read, "no"),
        (&anyone, true, APPEND, "no"),
    ] {
        node.fake.plan([Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into())]);
        let mut request = http.post(node.url("/command")).body(body);
        if repeat {
            request = request.header("rdb-proxy-repeat", "true");
        }
        let response = request.send().await.unwrap();
        assert!(response.status().is_client_error() || response.status().is_server_error());
        assert_eq!(response.headers()["rdb-applied"], applied, "{body} {repeat}");
        node.fake.forget_plan();
    }
}

#[tokio::test]
async fn an_admin_op_that_the_proxy_repeats_keeps_its_id_and_may_have_been_applied() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    for (role, applied) in [(Some("proxy"), "unknown"), (None, "no")] {
        let request = caller(&ca, &node, role).delete(node.url("/v1/nodes/n9"));
        let request = request.header("rdb-proxy-request", "1700000000000-a");
        let response = request.header("rdb-proxy-repeat", "true").send().await.unwrap();
        assert_eq!(response.headers()["rdb-applied"], applied);
        assert_eq!(
            node.fake.last_call.lock().clone().unwrap().request_id.is_some(),
            role.is_some()
        );
    }
}

/// Makes a gRPC call. If it fails, returns its `grpc-status` and `rdb-applied`.
async fn call(
    node: &Node,
    http: &reqwest::Client,
    headers: &[(&'static str, &'static str)],
    message: &'static [u8],
) -> Option<(String, String)> {
    let mut request = http.post(node.url("/rdb.v1.Kv/Append")).body(message);
    for (name, value) in [("content-type", "application/grpc"), ("te", "trailers")] {
        request = request.header(name, value);
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    assert_eq!(response.status().as_u16(), 200);
    let actual = |name| Some(response.headers().get(name)?.to_str().unwrap().to_owned());
    Some((actual("grpc-status")?, actual("rdb-applied")?))
}

#[tokio::test]
async fn a_call_that_the_proxy_names_runs_once() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let name = ("rdb-proxy-request", "1700000000000-a");
    for (role, value) in [(Some("proxy"), "x"), (None, "xxx"), (Some("node"), "xxxxx")] {
        let http = caller(&ca, &node, role);
        for _ in 0..2 {
            assert_eq!(call(&node, &http, &[name], APPEND_CALL).await, None);
        }
        assert_eq!(node.fake.value("c", b"k").unwrap(), value, "as {role:?}");
    }
}

#[tokio::test]
async fn a_call_that_the_proxy_repeats_is_never_said_to_be_not_applied() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let (proxy, anyone) = (caller(&ca, &node, Some("proxy")), caller(&ca, &node, None));
    let (first, repeat) = (&[][..], &[("rdb-proxy-repeat", "true")][..]);
    for (http, headers, message, status, applied) in [
        (&proxy, first, APPEND_CALL, "14", "no"),
        (&proxy, repeat, APPEND_CALL, "4", "unknown"),
        (&proxy, first, b"\0\0\0\0\x01?", "13", "no"),
        (&proxy, repeat, b"\0\0\0\0\x01?", "13", "unknown"),
        (&anyone, repeat, APPEND_CALL, "14", "no"),
    ] {
        node.fake.plan([Fault::Fail(Unavailable::NoLeader { group: GroupId(1) }.into())]);
        let rejected = call(&node, http, headers, message).await;
        assert_eq!(rejected, Some((status.to_owned(), applied.to_owned())), "{headers:?}");
        node.fake.forget_plan();
    }
}

#[tokio::test]
async fn a_certificate_from_an_unknown_ca_is_rejected_and_none_is_fine() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let mut stranger = Ca::generate();
    stranger.pem.clone_from(&ca.pem);
    let stranger = caller(&stranger, &node, Some("proxy"));
    assert!(stranger.get(node.url("/livez")).send().await.is_err());
    let anyone = caller(&ca, &node, None);
    assert_eq!(anyone.get(node.url("/livez")).send().await.unwrap().status().as_u16(), 200);
}

#[tokio::test]
async fn a_watch_on_the_gateways_stream_fails_instead_of_hanging() {
    let folder = tempfile::tempdir().unwrap();
    let (node, ca) = mutual(folder.path()).await;
    let proxy = caller(&ca, &node, Some("proxy"));
    for (method, path) in
        [("GET", "/v1/watch/c"), ("GET", "/v1/locks/c/n?watch"), ("POST", "/rdb.v1.Watch/Watch")]
    {
        let relayed =
            gateway::Request { method: method.into(), path: path.into(), ..<_>::default() };
        let length = u32::try_from(relayed.encoded_len()).unwrap().to_be_bytes();
        let request = proxy.post(node.url(server::relayed::PATH));
        let request = request.header("rdb-proxy-request", "many");
        let request = request.header("content-type", "application/grpc");
        let body = [&[0], &length[..], &relayed.encode_to_vec()].concat();
        let response = request.body(body).send().await.unwrap().text().await.unwrap();
        assert!(response.replace("%20", " ").contains("cannot relay a watch"), "{response}");
    }
    assert_eq!(node.fake.calls(), 0);
}
