//! Identifies a client by its certificate, as far as the certificate's CA is trusted.
//!
//! # Invariants
//!
//! * Z4: a certificate has the role in its OU only if its chain verifies against a fully trusted
//!   CA. The names of issuers decide nothing, because a CA can give an intermediate any name.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use crate::credentials::{Credentials, provider};
use crate::subject::{self, Subject};
use crate::x509;

/// The fully trusted CAs, and those that may identify only ordinary clients.
#[derive(Debug)]
pub struct ClientTrust {
    full: Verifier,
    client_only: Verifier,
}

/// Verifies chains against one set of CAs. It is `None` if the set is empty.
#[derive(Debug)]
struct Verifier(Option<Arc<dyn ClientCertVerifier>>);

impl ClientTrust {
    /// Trusts the CAs of `credentials`.
    pub fn new(credentials: &Credentials) -> Self {
        Self {
            full: Verifier::new(&credentials.roots),
            client_only: Verifier::new(&credentials.client_only_roots),
        }
    }

    /// Identifies the client of a handshake that was configured from the same credentials.
    pub fn identify(&self, chain: &[CertificateDer<'_>]) -> Option<Subject> {
        // Without client-only CAs, the handshake has already verified this.
        if self.client_only.0.is_none() || self.full.accepts(chain) {
            return subject::subject(chain.first()?).ok();
        }
        self.identify_client(chain)
    }

    /// Identifies an ordinary client by a chain in concatenated DER, leaf first. The caller must
    /// know that the client has the leaf's key.
    pub fn identify_forwarded(&self, chain: &[u8]) -> Option<Subject> {
        self.identify_client(&x509::split(chain))
    }

    fn identify_client(&self, chain: &[CertificateDer<'_>]) -> Option<Subject> {
        let leaf = chain.first().filter(|_| self.client_only.accepts(chain))?;
        subject::client(leaf).ok()
    }
}

impl Verifier {
    fn new(roots: &Arc<RootCertStore>) -> Self {
        // Without revocation lists, this fails only if there are no roots.
        Self(
            WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider()).build().ok(),
        )
    }

    fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some(verifier) = &self.0 else { return false };
        let [leaf, intermediates @ ..] = chain else { return false };
        verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).is_ok()
    }
}

/// Whether `ca` has the key of one of the `trusted` CAs, or is signed by one. It can then issue
/// whatever they can.
pub(crate) fn is_under(ca: &CertificateDer<'_>, trusted: &[CertificateDer<'_>]) -> bool {
    let Ok(ca) = x509::parse(ca) else { return false };
    let signed = ca.tbs_certificate.as_ref();
    let signature = &ca.signature_value.data;
    let algorithms = provider().signature_verification_algorithms.all;
    trusted.iter().filter_map(|trusted| x509::parse(trusted).ok()).any(|trusted| {
        let key = &trusted.public_key().subject_public_key.data;
        *key == ca.public_key().subject_public_key.data
            || algorithms
                .iter()
                .any(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok())
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use fuzz::{Taken, Target};
    use pki::{Ca, Leaf, Valid};
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::{CertificateError, Files};

    fn load(full: &Ca, client_only: &Ca) -> Result<ClientTrust, CertificateError> {
        let folder = tempfile::tempdir().unwrap();
        let store = |name, pem: &str| {
            fs::write(folder.path().join(name), pem).unwrap();
            folder.path().join(name)
        };
        let own = Leaf::localhost().self_signed();
        let files = Files {
            chain: store("node.crt", &own.cert.pem()),
            key: store("node.key", &own.key_pem),
            ca_bundle: Some(store("ca.crt", &full.pem)),
            client_only_ca: Some(store("etcd.crt", &client_only.pem)),
        };
        Ok(ClientTrust::new(&files.read()?))
    }

    fn chain(issuer: &Ca, leaf: &Leaf<'_>) -> [CertificateDer<'static>; 2] {
        let ca = CertificateDer::from_pem_slice(issuer.pem.as_bytes()).unwrap();
        [issuer.issue(leaf).cert.der().clone(), ca]
    }

    fn joined(chain: &[CertificateDer<'_>]) -> Vec<u8> {
        chain.iter().flat_map(|certificate| certificate.to_vec()).collect()
    }

    fn app(role: &str) -> Subject {
        Subject { name: "app".into(), role: role.into() }
    }

    /// All test CAs have the same name.
    #[test]
    fn a_client_only_ca_and_its_intermediates_identify_only_clients() {
        let [full, etcd, unknown] = [(); 3].map(|()| Ca::generate());
        let trust = load(&full, &etcd).unwrap();
        for role in [None, Some("admin"), Some("proxy"), Some("node"), Some("client")] {
            let leaf = Leaf { role, ..Leaf::node("app") };
            for issuer in [&etcd, &etcd.intermediate()] {
                let chain = chain(issuer, &leaf);
                assert_eq!(trust.identify(&chain), Some(app("client")));
                assert_eq!(trust.identify_forwarded(&joined(&chain)), Some(app("client")));
            }
            assert_eq!(trust.identify(&chain(&full.intermediate(), &leaf)), role.map(app));
            let expired = chain(&etcd, &Leaf { valid: Valid::Once, ..leaf.clone() });
            for chain in [chain(&full, &leaf), chain(&unknown, &leaf), expired] {
                assert_eq!(trust.identify_forwarded(&joined(&chain)), None);
            }
        }
    }

    #[test]
    fn a_ca_that_is_fully_trusted_cannot_be_client_only() {
        let root = Ca::generate();
        let intermediate = root.intermediate();
        for full in [&root, &intermediate] {
            let error = load(full, &intermediate).unwrap_err().to_string();
            assert!(error.contains("etcd.crt cannot be trusted for clients only"), "{error}");
        }
        assert!(load(&intermediate, &root).is_ok());
    }

    #[test]
    fn fuzz_forwarded_chains() {
        let etcd = Ca::generate();
        let trust = load(&Ca::generate(), &etcd).unwrap();
        let seeds = [joined(&chain(&etcd.intermediate(), &Leaf::node("app")))];
        Target::new("forwarded chains", seeds).memory(|bytes| 256 * bytes + 65_536).run(|input| {
            let Some(subject) = input.decode(|bytes| trust.identify_forwarded(bytes)) else {
                return Taken::refused("not trusted");
            };
            assert_eq!(subject, app("client"));
            Taken::Read
        });
    }
}
