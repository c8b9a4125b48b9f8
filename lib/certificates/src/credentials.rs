//! Builds rustls configurations from a loaded certificate, key and set of CAs.

use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ConfigBuilder, ConfigSide, RootCertStore, ServerConfig, WantsVerifier,
    WantsVersions,
};

use crate::expiry::Expiry;
use crate::files::{CertificateError, Files};
use crate::shared::{self, ChainVerifier};
use crate::subject::{ROLE_NODE, subject};

/// The client authentication policy of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// Accepts any client, and does not request a certificate.
    Anyone,
    /// Accepts clients without a certificate, but rejects invalid certificates. It also accepts
    /// those of client-only CAs, so only [`ClientTrust`](crate::ClientTrust) may identify a client.
    AnyoneOrCertified,
    /// Accepts only clients with a valid certificate of a fully trusted CA.
    Certified,
}

/// A certificate chain, its key and the trusted CAs. Each file was read once, so all
/// configurations built from one value use the same bytes.
#[derive(Debug)]
pub struct Credentials {
    pub(crate) files: Files,
    /// The certificate chain, leaf first.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) client_only_roots: Arc<RootCertStore>,
    pub(crate) expiry: Expiry,
}

impl Credentials {
    /// Returns the public keys of the fully trusted CAs. A renewed CA keeps its key.
    pub fn ca_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.roots.roots.iter().map(|root| &*root.subject_public_key_info)
    }

    /// Returns when the certificate or a CA above it expires.
    pub fn expiry(&self) -> Expiry {
        self.expiry
    }

    /// Checks that other nodes would accept the certificate as that of the node `name`.
    pub fn check_node(&self, name: &str) -> Result<(), CertificateError> {
        fits_node(self.leaf(), name).map_err(|problem| {
            let problem = format!(
                "is not the certificate of {name}: {problem}; it must have {name} as common name \
                 (CN) and as alternative name, and node as organizational unit (OU). If the \
                 nodes share it, set peer.shared_cert"
            );
            CertificateError::for_file(&self.files.chain, problem)
        })
    }

    /// Like [`Self::check_node`], for a shared certificate and the node's `host:port`.
    pub fn check_shared(&self, name: &str, address: &str) -> Result<(), CertificateError> {
        shared::check_node(self.leaf(), name, address)
            .map_err(|problem| CertificateError::for_file(&self.files.chain, problem))
    }

    /// Builds a server configuration that offers these ALPN protocols, in order of preference.
    pub fn server(
        &self,
        clients: Clients,
        protocols: &[&[u8]],
    ) -> Result<ServerConfig, CertificateError> {
        let config = with_versions(ServerConfig::builder_with_provider(provider()))
            .with_client_cert_verifier(self.verifier(clients)?)
            .with_single_cert(self.chain.clone(), self.key.clone_key());
        let mut config = config.map_err(|source| self.unusable(source))?;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        // Session tickets let a returning client skip the full handshake on any number of
        // connections: a proxy opens hundreds at once when a node dies. A reload invalidates all
        // tickets.
        config.ticketer = Ticketer::new().map_err(|source| self.unusable(source))?;
        Ok(config)
    }

    /// Builds a client configuration that presents the certificate and trusts the CAs.
    pub fn client(&self, protocols: &[&[u8]]) -> Result<ClientConfig, CertificateError> {
        let config = with_versions(ClientConfig::builder_with_provider(provider()))
            .with_root_certificates(Arc::clone(&self.roots))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key());
        let mut config = config.map_err(|source| self.unusable(source))?;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Ok(config)
    }

    /// Like [`Self::client`], but the handshake accepts any server name. The caller must pass the
    /// server's certificate to [`shared::check_node`].
    pub fn client_for_shared(&self, protocols: &[&[u8]]) -> Result<ClientConfig, CertificateError> {
        let mut config = self.client(protocols)?;
        let verifier = ChainVerifier::new(Arc::clone(&self.roots));
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        Ok(config)
    }

    fn leaf(&self) -> &CertificateDer<'static> {
        self.chain.first().expect("an empty chain is rejected when it is read")
    }

    fn verifier(&self, clients: Clients) -> Result<Arc<dyn ClientCertVerifier>, CertificateError> {
        let mut roots = RootCertStore::clone(&self.roots);
        if clients == Clients::AnyoneOrCertified {
            roots.extend(self.client_only_roots.roots.iter().cloned());
        }
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider());
        let builder = match clients {
            Clients::Anyone => return Ok(WebPkiClientVerifier::no_client_auth()),
            Clients::AnyoneOrCertified => builder.allow_unauthenticated(),
            Clients::Certified => builder,
        };
        let path = self.files.ca_bundle.clone().unwrap_or_default();
        builder.build().map_err(|error| CertificateError::invalid_ca(&path, error))
    }

    fn unusable(&self, source: rustls::Error) -> CertificateError {
        let chain = self.files.chain.display();
        let key = self.files.key.display();
        CertificateError(format!("cannot use {chain} with {key}: {source}"))
    }
}

fn fits_node(certificate: &CertificateDer<'_>, name: &str) -> Result<(), String> {
    let subject = subject(certificate).map_err(|error| error.to_string())?;
    if subject.name != name {
        return Err(format!("its name (CN) is {}", subject.name));
    }
    if subject.role != ROLE_NODE {
        return Err(format!("its role (OU) is {}", subject.role));
    }
    let server_name = ServerName::try_from(name).map_err(|error| error.to_string())?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|error| error.to_string())?;
    verify_server_name(&parsed, &server_name)
        .map_err(|_| format!("{name} is not among its alternative names"))
}

/// Returns the crypto provider. It is always passed explicitly, because a process-wide default
/// would depend on which caller sets it first.
#[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn with_versions<Side: ConfigSide>(
    builder: ConfigBuilder<Side, WantsVersions>,
) -> ConfigBuilder<Side, WantsVerifier> {
    builder.with_protocol_versions(&[&TLS13, &TLS12]).expect("ring has suites for both versions")
}

#[cfg(test)]
mod tests {
    use pki::Leaf;

    use super::*;

    /// Returns why a certificate with these fields is not valid for the node n0, if it is not.
    fn fault(name: &str, role: Option<&str>, alternative: &str) -> Option<String> {
        let leaf = Leaf { role, alternative, ..Leaf::node(name) };
        fits_node(leaf.self_signed().cert.der(), "n0").err()
    }

    #[test]
    fn a_nodes_certificate_has_its_name_twice_and_the_role() {
        assert_eq!(fault("n0", Some("node"), "n0"), None);
        for (fault, words) in [
            (fault("n1", Some("node"), "n0"), "its name (CN) is n1"),
            (fault("n0", Some("client"), "n0"), "its role (OU) is client"),
            (fault("n0", None, "n0"), "has no single organizational unit (OU)"),
            (fault("n0", Some("node"), "n1"), "n0 is not among its alternative names"),
        ] {
            let fault = fault.unwrap();
            assert!(fault.contains(words), "{fault}");
        }
    }
}
