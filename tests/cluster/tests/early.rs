//! Tests requests that get an error response before their body has been received in full.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use tests::Cluster;
use tests::binary;
use tests::ca::TestCa;
use tests::proxy::{Proxy, ProxyConfig, proxy_leaf};
use tests::raw::{Raw, request};
use tests::slot::Slot;

const RESPONSE_MAX: Duration = Duration::from_secs(60);

/// Exceeds the body limit, the gateway's retry buffer, and the socket buffers on the way.
const BODY_BYTES: usize = 24 << 20;

/// Each rejected body leaves the proxy with a connection that may or may not be reusable.
const REJECTED_BODIES: usize = 12;

/// Sends oversized bodies, each followed by another client's request.
#[tokio::test(flavor = "multi_thread")]
async fn the_unread_rest_of_a_rejected_body_does_not_block_other_requests() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let body = cluster.root().join("body");
    fs::write(&body, vec![b' '; BODY_BYTES]).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["--http2", "--noproxy", "*", "-sS", "-o", "/dev/null", "-w", "%{http_code}"]);
    curl.arg("--cacert").arg(&proxy.ca).arg("--data-binary").arg(format!("@{}", body.display()));
    curl.arg(format!("{}/command", proxy.base));
    for turn in 0..REJECTED_BODIES {
        // curl receives the response while it is still sending, and disconnects.
        let rejected = curl.output().unwrap();
        assert_eq!(rejected.stdout, b"413", "{rejected:?}");
        // Unlike an HTTP library, the raw client does not retry.
        let mut next = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
        next.send(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        let response = next.read_response(RESPONSE_MAX).await.unwrap();
        assert_eq!(response.status, 200, "after {turn}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_an_oversized_body_before_reading_gets_413() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    for base in [cluster.node(0).client.base(), &proxy.base] {
        let mut raw = Raw::connect(base, &cluster.ca).await.unwrap();
        let sent = raw.send(&request(&vec![b' '; BODY_BYTES])).await;
        assert_eq!(sent, Ok(()), "{base}");
        let response = raw.read_response(RESPONSE_MAX).await.unwrap();
        assert_eq!(response.status, 413, "{base}: {response:?}");
        assert!(response.body.contains("limits.value_bytes_max"), "{base}: {response:?}");
    }
}

/// The listeners never complete a handshake, so no node is reachable.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_a_large_body_while_no_node_is_up_gets_503() {
    let slot = Slot::take(false).await;
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestCa::new(folder.path(), "authority");
    let silent = [(); 5].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let proxy_config = ProxyConfig {
        folder: folder.path(),
        port: slot.https_port,
        ca: &issuer.ca,
        certificate: issuer.issue("proxy", &proxy_leaf()),
        nodes: silent.each_ref().map(|listener| listener.local_addr().unwrap().to_string()),
        binary: binary::path(),
    };
    let proxy = Proxy::begin(&proxy_config);
    let connected = tests::deadline::until("the proxy to listen", RESPONSE_MAX, async || {
        Raw::connect(&proxy.base, &proxy.ca).await.map(drop)
    });
    connected.await;
    let mut raw = Raw::connect(&proxy.base, &proxy.ca).await.unwrap();
    assert_eq!(raw.send(&request(&vec![b' '; BODY_BYTES])).await, Ok(()));
    let response = raw.read_response(RESPONSE_MAX).await.unwrap();
    assert_eq!(response.status, 503, "{response:?}");
    assert!(response.head.contains("\r\nrdb-applied: no\r\n"), "{response:?}");
}
