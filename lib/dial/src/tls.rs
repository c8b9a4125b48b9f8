//! The TLS handshake of connections to a URL.
//!
//! HTTP libraries add TLS after they have chosen an address. With this handshake in the race
//! instead, an address that accepts connections and then hangs is overtaken too.

mod unverified;

use std::io;
use std::sync::Arc;

use hyper::rt::{Read, Write};
use hyper_rustls::MaybeHttpsStream;
use hyper_util::rt::TokioIo;
pub use rustls::ClientConfig;
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use self::unverified::Unverified;

/// A connection for hyper, with or without TLS.
pub type Stream<T = TokioIo<TcpStream>> = MaybeHttpsStream<T>;

/// Whom a client trusts, and which certificate it presents. The default trusts the system's roots.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    verifier: Option<Arc<dyn ServerCertVerifier>>,
    identity: Option<Arc<CertifiedKey>>,
}

/// Why certificates or a key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The CA certificates are not valid PEM.
    #[error("cannot parse the CA certificates: {0}")]
    BadCa(pem::Error),
    /// There is no CA certificate.
    #[error("the CA file contains no certificate")]
    NoCa,
    /// The client's certificate or key is missing, or is not valid PEM.
    #[error("the client's certificate and key cannot be read as PEM: {0}")]
    BadIdentity(pem::Error),
    /// The client's certificate or key is of an unknown kind, or they do not belong together.
    #[error("the client's certificate and key cannot be used: {0}")]
    WrongKey(rustls::Error),
}

impl Settings {
    /// Trusts only the CA certificates in `pem`.
    ///
    /// # Errors
    ///
    /// Fails if `pem` is invalid, or has no certificate.
    pub fn trust_only(&mut self, pem: &[u8]) -> Result<(), SettingsError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(pem).map_err(SettingsError::BadCa)?);

        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider());
        self.verify_with(verifier.build().map_err(|_| SettingsError::NoCa)?);
        Ok(())
    }

    /// Accepts any certificate, which is insecure.
    pub fn trust_anyone(&mut self) {
        self.verify_with(Arc::new(Unverified(provider())));
    }

    /// Lets `verifier` decide which certificates to accept.
    pub fn verify_with(&mut self, verifier: Arc<dyn ServerCertVerifier>) {
        self.verifier = Some(verifier);
    }

    /// Presents the certificate in `pem`, with the key in `pem` that belongs to it.
    ///
    /// # Errors
    ///
    /// Fails unless `pem` has both.
    pub fn present(&mut self, pem: &[u8]) -> Result<(), SettingsError> {
        let chain = certificates(pem).map_err(SettingsError::BadIdentity)?;

        // A file may still hold the key of an earlier certificate.
        let mut error = SettingsError::BadIdentity(pem::Error::NoItemsFound);
        for key in PrivateKeyDer::pem_slice_iter(pem).filter(|_| !chain.is_empty()) {
            let key = key.map_err(SettingsError::BadIdentity)?;
            match CertifiedKey::from_der(chain.clone(), key, &provider()) {
                Ok(identity) => {
                    self.identity = Some(Arc::new(identity));
                    return Ok(());
                }
                Err(cause) => error = SettingsError::WrongKey(cause),
            }
        }
        Err(error)
    }

    /// Returns a configuration that offers `protocols`, such as `h2`.
    ///
    /// # Errors
    ///
    /// Fails if it needs the system's root certificates, and there are none.
    pub fn config(&self, protocols: &[&str]) -> Result<Arc<ClientConfig>, rustls::Error> {
        let verifier = match &self.verifier {
            Some(verifier) => Arc::clone(verifier),
            None => Arc::new(rustls_platform_verifier::Verifier::new(provider())?),
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);

        let mut config = match self.identity.clone().map(SingleCertAndKey::from) {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Arc::new(config))
    }
}

/// Adds TLS to a connection with `host`, as a URL names it. Without `config`, it stays plain.
///
/// # Errors
///
/// Fails if the handshake does, or if the server lacks HTTP/2 and nothing else was offered.
pub async fn handshake<T: Read + Write + Unpin>(
    connection: T,
    host: &str,
    config: Option<&Arc<ClientConfig>>,
) -> io::Result<Stream<T>> {
    let Some(config) = config else { return Ok(Stream::Http(connection)) };
    let name = ServerName::try_from(host.trim_matches(['[', ']'])).map_err(io::Error::other)?;

    let connector = TlsConnector::from(Arc::clone(config));
    let stream = connector.connect(name.to_owned(), TokioIo::new(connection)).await?;
    if config.alpn_protocols == [b"h2"] && stream.get_ref().1.alpn_protocol().is_none() {
        return Err(io::Error::other("the server does not speak HTTP/2"));
    }
    Ok(Stream::Https(TokioIo::new(stream)))
}

/// Returns the program's provider of cryptography. If it has none, this installs ring.
#[cfg(rdb_ring)]
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
    let _set_already = rustls::crypto::ring::default_provider().install_default();
    Arc::clone(CryptoProvider::get_default().expect("a provider was just installed"))
}

/// Returns the program's provider of cryptography, or rustls's default if it has none.
#[cfg(not(rdb_ring))]
pub fn provider() -> Arc<CryptoProvider> {
    let default = || Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    CryptoProvider::get_default().map_or_else(default, Arc::clone)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    CertificateDer::pem_slice_iter(pem).collect()
}
