//! Checks a certificate that several nodes share, and whose common name therefore means nothing.
//!
//! It must have the node role. Its alternative names must cover each node's name or host, which
//! tells the node from one of the same name in another cluster of the same CA.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::credentials::provider;
use crate::subject::{self, ROLE_NODE};

/// Checks that the certificate has the node role. The error continues "the certificate".
pub fn check_role(certificate: &CertificateDer<'_>) -> Result<(), String> {
    match subject::role(certificate) {
        Ok(role) if role == ROLE_NODE => Ok(()),
        Ok(role) => Err(format!("has role {role}, not node: nodes need OU=node")),
        Err(error) => Err(format!("has no role ({error}): nodes need OU=node")),
    }
}

/// Checks that the node `name` at `address`, a `host:port`, may use the certificate. The error
/// continues "the certificate".
pub fn check_node(
    certificate: &CertificateDer<'_>,
    name: &str,
    address: &str,
) -> Result<(), String> {
    check_role(certificate)?;
    let parsed = ParsedCertificate::try_from(certificate)
        .map_err(|error| format!("cannot be read: {error}"))?;
    let covers = |name: &str| {
        ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_matches(['[', ']']);
    if covers(name) || covers(host) {
        return Ok(());
    }
    Err(format!("is valid for neither {name} nor {host}: add one to its alternative names"))
}

/// Verifies a server's chain and signatures, and leaves its names to [`check_node`].
#[derive(Debug)]
pub(crate) struct ChainVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ChainVerifier {
    pub(crate) fn new(roots: Arc<RootCertStore>) -> Self {
        Self { roots, algorithms: provider().signature_verification_algorithms }
    }
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(
            &leaf,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use pki::Leaf;

    use super::*;

    #[test]
    fn a_shared_certificate_covers_the_name_or_the_host_of_a_node() {
        for (alternative, address, is_valid) in [
            ("*.rdb.prod.svc", "rdb-0.rdb.prod.svc:7402", true),
            ("*.rdb.prod.svc", "rdb-0.rdb.prod.svc.:7402", true),
            ("rdb-0.rdb.prod.svc", "rdb-0.rdb.prod.svc:7402", true),
            ("rdb-0", "10.0.0.1:7402", true),
            ("::1", "[::1]:7402", true),
            ("*.rdb.test.svc", "rdb-0.rdb.prod.svc:7402", false),
            ("rdb-1", "rdb-0.rdb.prod.svc:7402", false),
        ] {
            let issued = Leaf { name: None, ..Leaf::node(alternative) }.self_signed();
            let checked = check_node(issued.cert.der(), "rdb-0", address);
            assert_eq!(checked.is_ok(), is_valid, "{alternative} for {address}: {checked:?}");
        }
    }
}
