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

use crate::chain::{has_signed, is_root, key};
use crate::credentials::{Credentials, provider};
use crate::handshake::reason_of_tls;
use crate::subject::{self, Subject};
use crate::x509;

/// The fully trusted CAs, and those that may identify only ordinary clients.
#[derive(Debug)]
pub struct ClientTrust {
    full: Verifier,
    client_only: Verifier,
    client_only_role: Option<String>,
}

/// Verifies chains against one set of CAs. It is `None` if the set is empty.
#[derive(Debug)]
struct Verifier(Option<Arc<dyn ClientCertVerifier>>);

impl ClientTrust {
    /// Trusts the CAs of `credentials`. The clients of the client-only CAs get `client_only_role`
    /// as their default role.
    pub fn new(credentials: &Credentials, client_only_role: Option<String>) -> Self {
        Self {
            full: Verifier::new(&credentials.roots),
            client_only: Verifier::new(&credentials.client_only_roots),
            client_only_role,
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

    /// Explains why the client-only CAs reject a forwarded chain, if there are any and they do.
    pub fn forwarded_problem(&self, chain: &[u8]) -> Option<String> {
        let chain = x509::split(chain);
        let (leaf, intermediates) = chain.split_first()?;
        let verifier = self.client_only.0.as_ref()?;
        let error = verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).err()?;
        Some(reason_of_tls(&error, "https.client_only_ca"))
    }

    fn identify_client(&self, chain: &[CertificateDer<'_>]) -> Option<Subject> {
        let leaf = chain.first().filter(|_| self.client_only.accepts(chain))?;
        subject::client(leaf, self.client_only_role.as_deref()).ok()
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

/// Why a file of CAs cannot be limited to clients.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unconfined {
    /// A CA has the key of a fully trusted one, or is signed by one, and so has the same power.
    #[error(
        "it has a CA that is in https.client_ca or peer.ca, or is signed by one there; give the \
         cluster a CA of its own"
    )]
    FullyTrusted,
    /// The issuer of this CA is missing, so it may descend from a fully trusted one.
    #[error("it lacks the issuer of `{subject}`; add that CA's chain after it, up to the root")]
    NoIssuer { subject: String },
    #[error(transparent)]
    Unreadable(#[from] x509::Unreadable),
}

/// Checks that no CA in `file` descends from one in `full`, and returns those to trust.
///
/// A CA that directly follows an intermediate that it has signed only completes that chain.
/// Trusting it would admit the clients of all its other intermediates.
pub(crate) fn client_only_cas(
    file: &[CertificateDer<'static>],
    full: &[CertificateDer<'_>],
) -> Result<Vec<CertificateDer<'static>>, Unconfined> {
    let full: Vec<_> = full.iter().flat_map(x509::parse).collect();
    let listed = file.iter().map(x509::parse).collect::<Result<Vec<_>, _>>()?;

    let mut trusted = Vec::new();
    let mut intermediate = None;
    for (der, ca) in file.iter().zip(&listed) {
        if full.iter().any(|other| key(other) == key(ca) || has_signed(other, ca)) {
            return Err(Unconfined::FullyTrusted);
        }
        if !intermediate.is_some_and(|previous| has_signed(ca, previous)) {
            trusted.push(der.clone());
        }

        intermediate = (!is_root(ca)).then_some(ca);
        if intermediate.is_some() && !listed.iter().any(|issuer| has_signed(issuer, ca)) {
            return Err(Unconfined::NoIssuer { subject: ca.subject().to_string() });
        }
    }
    Ok(trusted)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use fuzz::{Taken, Target};
    use pki::{Ca, Leaf, Valid};
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::{CertificateError, Files};

    fn load(full: &Ca, client_only: &[&Ca]) -> Result<ClientTrust, CertificateError> {
        let folder = tempfile::tempdir().unwrap();
        let store = |name, pem: &str| {
            fs::write(folder.path().join(name), pem).unwrap();
            folder.path().join(name)
        };
        let own = Leaf::localhost().self_signed();
        let bundle = String::from_iter(client_only.iter().map(|ca| ca.pem.as_str()));
        let files = Files {
            chain: store("node.crt", &own.cert.pem()),
            key: store("node.key", &own.key_pem),
            ca_bundle: Some(store("ca.crt", &full.pem)),
            client_only_ca: Some(store("etcd.crt", &bundle)),
        };
        Ok(ClientTrust::new(&files.read()?, None))
    }

    fn chain(issuer: &Ca, leaf: &Leaf<'_>) -> [CertificateDer<'static>; 2] {
        let ca = CertificateDer::from_pem_slice(issuer.pem.as_bytes()).unwrap();
        [issuer.issue(leaf).cert.der().clone(), ca]
    }

    fn joined(chain: &[CertificateDer<'_>]) -> Vec<u8> {
        chain.iter().flat_map(|certificate| certificate.to_vec()).collect()
    }

    fn app(role: &str) -> Subject {
        Subject::new("app", role)
    }

    /// All test CAs have the same name.
    #[test]
    fn a_client_only_ca_and_its_intermediates_identify_only_clients() {
        let [full, etcd, unknown] = [(); 3].map(|()| Ca::generate());
        let trust = load(&full, &[&etcd]).unwrap();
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
            let error = load(full, &[&intermediate]).unwrap_err().to_string();
            assert!(error.contains("etcd.crt cannot be trusted for clients only"), "{error}");
        }
        assert!(load(&intermediate, &[&root]).is_ok());
    }

    #[test]
    fn a_distant_descendant_of_a_fully_trusted_ca_cannot_be_client_only() {
        let root = Ca::generate();
        let middle = root.intermediate();
        let etcd = middle.intermediate();
        let error = |file: &[&Ca]| load(&root, file).unwrap_err().to_string();
        assert!(error(&[&etcd]).contains("lacks the issuer"));
        assert!(error(&[&etcd, &middle]).contains("give the cluster a CA of its own"));
    }

    #[test]
    fn the_issuers_that_follow_a_client_only_ca_are_not_trusted() {
        let root = Ca::generate();
        let [full, etcd, sibling] = [(); 3].map(|()| root.intermediate());
        let accepted = |file: &[&Ca]| {
            let trust = load(&full, file).unwrap();
            [&etcd, &root, &sibling]
                .map(|ca| trust.identify(&chain(ca, &Leaf::node("app"))).is_some())
        };
        assert_eq!(accepted(&[&etcd, &root]), [true, false, false]);
        assert_eq!(accepted(&[&root, &etcd]), [true, true, true]);
    }

    #[test]
    fn fuzz_forwarded_chains() {
        let etcd = Ca::generate();
        let trust = load(&Ca::generate(), &[&etcd]).unwrap();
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
