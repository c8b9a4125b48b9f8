//! Connects to a local server, with or without TLS.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

/// A server's address and connection settings.
#[derive(Clone)]
pub(crate) struct Server {
    address: SocketAddr,
    tls: Option<TlsConnector>,
    /// The `Authorization` header of each request.
    pub(crate) bearer: Option<String>,
}

/// A connection, with or without TLS.
pub(crate) type Stream = Either<TlsStream<TcpStream>, TcpStream>;

impl Server {
    /// Describes a server on `port` without TLS.
    pub(crate) fn plain(port: u16) -> Self {
        Self { address: (Ipv4Addr::LOCALHOST, port).into(), tls: None, bearer: None }
    }

    /// Describes a TLS server on `port`, whose certificate is signed by the CA in `ca`. `protocol`
    /// is the ALPN name.
    pub(crate) fn secure(port: u16, ca: &Path, protocol: &str) -> Result<Self, String> {
        let describe = |error: &dyn std::fmt::Display| format!("{}: {error}", ca.display());
        let mut roots = RootCertStore::empty();
        let certificate = CertificateDer::from_pem_file(ca).map_err(|error| describe(&error))?;
        roots.add(certificate).map_err(|error| describe(&error))?;
        #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        Ok(Self { tls: Some(Arc::new(config).into()), ..Self::plain(port) })
    }

    /// Sets the bearer token for requests to this server.
    pub(crate) fn with(self, token: Option<&str>) -> Self {
        Self { bearer: token.map(|token| format!("Bearer {token}")), ..self }
    }

    pub(crate) async fn connect(&self) -> io::Result<Stream> {
        let tcp = TcpStream::connect(self.address).await?;
        tcp.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok(Either::Right(tcp)) };
        let name = ServerName::try_from("localhost").expect("localhost is a valid server name");
        tls.connect(name, tcp).await.map(Either::Left)
    }
}
