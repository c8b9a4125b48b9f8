//! Tests that the status client of `rdb dev` can read the status from the real server over TLS.

#![allow(clippy::indexing_slicing, clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use api::status::Status;
use certificates::Files;
use rdb::dev::status::StatusClient;
use server::Options;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

fn self_signed(folder: &Path) -> Files {
    fs::create_dir(folder).unwrap();
    let path = &folder.join("ca.crt");
    let made = pki::Leaf::localhost().self_signed();
    fs::write(path, made.cert.pem() + &made.key_pem).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    for name in ["admin.crt", "admin.key"] {
        fs::copy(path, path.with_file_name(name)).unwrap();
    }
    Files {
        chain: path.into(),
        key: path.into(),
        ca_bundle: Some(path.into()),
        client_only_ca: None,
    }
}

#[tokio::test]
async fn only_a_trusted_node_that_responds_gives_a_status() {
    let dir = tempfile::tempdir().unwrap();
    let [own, foreign] = ["own", "foreign"].map(|name| self_signed(&dir.path().join(name)));
    // Longer than one TLS record.
    let status = Status {
        reason: Some("x".repeat(100_000)),
        auth: Some(api::status::AuthStatus { before_auth: Some(<_>::default()), ..<_>::default() }),
        ..Status::default()
    };
    let node = Arc::new(fake::Fake::default());
    *node.known.lock() = Some(status.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [&listener, &silent].map(|socket| socket.local_addr().unwrap().port());
    let tls = server::tls::load(own.clone(), None).unwrap();
    fake::serve(node, Options::new("a"), listener, Some(tls), CancellationToken::new());

    let responses = StatusClient::new(&own.chain).unwrap().query(ports.into_iter()).await;
    assert!(responses == [Some(status), None]);
    let responses =
        StatusClient::new(&foreign.chain).unwrap().query(ports.into_iter().take(1)).await;
    assert!(responses == [None]);
}
