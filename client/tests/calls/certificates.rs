//! Tests server certificate verification and client certificates.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread;

use client::health::Probe;
use client::{Builder, Client};
use pki::{Ca, Issued, Leaf};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

/// Starts a server that requires a client certificate from this CA, and responds `ok` to every
/// request. Returns its URL.
fn serve(ca: &Ca) -> String {
    #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.pem.as_bytes()).unwrap()).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let Issued { cert, key_pem } = ca.issue(&Leaf::localhost());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(
            vec![cert.der().clone()],
            PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).unwrap(),
        );
    let config = Arc::new(config.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = StreamOwned::new(connection, socket);
            if stream.read(&mut [0; 4096]).is_ok() {
                let response = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
                let _written = stream.write_all(response.as_bytes());
            } else {
                // Closing with unread data would reset the connection before the client has
                // read the TLS alert.
                let _until_it_leaves = std::io::copy(&mut stream.sock, &mut std::io::sink());
            }
        }
    });
    format!("https://localhost:{port}")
}

/// Returns the error message of a liveness probe, or an empty string if the probe succeeds.
async fn probe_error(builder: Builder) -> String {
    let healths = builder.build().unwrap().healths(Probe::Live).await;
    healths[0].checkup.as_ref().err().map(ToString::to_string).unwrap_or_default()
}

async fn lives(builder: Builder) -> bool {
    probe_error(builder).await.is_empty()
}

#[tokio::test]
async fn a_client_presents_its_certificate_when_required() {
    let ca = Ca::generate();
    let url = serve(&ca);
    let anonymous = || Client::builder().endpoints([&url]).ca_pem(&ca.pem);
    let error = probe_error(anonymous()).await;
    assert!(error.contains("CertificateRequired"), "{error}");
    let Issued { cert, key_pem } = ca.issue(&Leaf::localhost());
    assert!(lives(anonymous().identity_pem(cert.pem(), &key_pem)).await);
    let Issued { cert, key_pem } = Ca::generate().issue(&Leaf::localhost());
    assert!(!lives(anonymous().identity_pem(cert.pem(), &key_pem)).await);
}

#[tokio::test]
async fn an_unknown_ca_is_accepted_only_if_verification_is_skipped() {
    let ca = Ca::generate();
    let url = serve(&ca);
    let Issued { cert, key_pem } = ca.issue(&Leaf::localhost());
    let other = Ca::generate().pem;
    let stranger =
        || Client::builder().endpoints([&url]).identity_pem(cert.pem(), &key_pem).ca_pem(&other);
    assert!(!lives(stranger()).await);
    assert!(lives(stranger().insecure_skip_verify()).await);
}
