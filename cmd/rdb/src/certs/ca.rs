//! Signs certificates with a CA that another tool has created.

use std::fmt::Display;
use std::path::Path;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use certificates::chain;
use rcgen::{Issuer, KeyPair, SignatureAlgorithm};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::Signer;
use rustls::{RootCertStore, SignatureScheme};
use x509_parser::time::ASN1Time;

use crate::certs::leaf::{self, Holder};
use crate::exit::Failure;

/// A CA whose key is loaded.
pub(super) struct Ca {
    bundle: String,
    known_cas: Vec<CertificateDer<'static>>,
    expiry: ASN1Time,
    issuer: Issuer<'static, CaKey>,
}

/// A private key that signs through rustls. rcgen itself reads only PKCS #8, but Helm and
/// cert-manager write PKCS #1 and SEC 1.
struct CaKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl Ca {
    /// Loads the first certificate in `cert_file`, and its key.
    pub(super) fn load(cert_file: &Path, key_file: &Path) -> Result<Self, Failure> {
        let pem = read(cert_file)?;
        if PrivateKeyDer::from_pem_slice(pem.as_bytes()).is_ok() {
            return Err(unusable(cert_file, "it has a private key, which ca.crt would expose"));
        }
        let der = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| unusable(cert_file, "it has no certificate in PEM format"))?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der)
            .map_err(|error| unusable(cert_file, error))?;
        if !certificate.is_ca() {
            return Err(unusable(cert_file, "its first certificate is not a CA"));
        }
        let expiry = certificate.validity().not_after;
        if expiry < ASN1Time::now() {
            return Err(unusable(cert_file, format!("it expired on {expiry}; renew the CA")));
        }

        let key_pem = read(key_file)?;
        let public = certificate.public_key().subject_public_key.data.to_vec();
        let key = CaKey::parse(key_pem.as_bytes(), public).ok_or_else(|| {
            unusable(key_file, "expected an RSA, P-256, P-384 or Ed25519 key without a passphrase")
        })?;

        let issuer =
            Issuer::from_ca_cert_der(&der, key).map_err(|error| unusable(cert_file, error))?;

        let known_cas = parse_file(cert_file, &pem)?;
        // The character set of the file's comments is unknown, so they cannot be copied.
        let bundle = known_cas.iter().map(to_pem).collect();
        Ok(Self { known_cas, bundle, expiry, issuer })
    }

    /// Adds CAs that may be above this one, without trusting them.
    pub(super) fn add_issuers(&mut self, file: &Path) -> Result<(), Failure> {
        self.known_cas.extend(parse_file(file, &read(file)?)?);
        Ok(())
    }

    /// Returns the certificates of the certificate file, in PEM.
    pub(super) fn bundle(&self) -> &str {
        &self.bundle
    }

    /// Issues a certificate that expires after `lifetime` or with the CA, whichever comes first.
    /// Returns its new key, and the certificate in PEM with the chain of an intermediate CA.
    pub(super) fn issue(
        &self,
        holder: &Holder<'_>,
        lifetime: Option<Duration>,
    ) -> Result<(KeyPair, String), Failure> {
        let ca_end = SystemTime::from(self.expiry.to_datetime());
        let own_end = lifetime.and_then(|lifetime| SystemTime::now().checked_add(lifetime));
        let expiry = own_end.map_or(ca_end, |end| end.min(ca_end));
        let (key, certificate) = leaf::issue(holder, &self.issuer, expiry)?;

        let mut pem = certificate.pem();
        pem.extend(chain::to_send(certificate.der(), &self.known_cas).iter().map(to_pem));
        verify(&pem, &self.bundle).map_err(|error| {
            Failure::usage(format!(
                "nodes would reject the certificate: {error}\n\
                 hint: --ca-key must belong to the first certificate in --ca-cert"
            ))
        })?;
        Ok((key, pem))
    }
}

/// Verifies a chain as a node would that has the `trusted` CAs. Both are in PEM.
pub(super) fn verify(chain: &str, trusted: &str) -> Result<(), String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parse_all(trusted));
    let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider().into());
    let verifier = builder.build().map_err(|error| error.to_string())?;

    let chain = parse_all(chain);
    let (leaf, intermediates) = chain.split_first().ok_or("the chain is empty")?;
    let verified = verifier.verify_client_cert(leaf, intermediates, UnixTime::now());
    verified.map(drop).map_err(|error| error.to_string())
}

fn read(file: &Path) -> Result<String, Failure> {
    text::read_pem(file).map_err(|error| unusable(file, error))
}

fn parse_file(file: &Path, pem: &str) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    certificates.map_err(|_| unusable(file, "its PEM is truncated or malformed"))
}

fn parse_all(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok).collect()
}

fn to_pem(certificate: &CertificateDer<'_>) -> String {
    const BYTES_PER_LINE: usize = 48;
    let lines: String = certificate
        .chunks(BYTES_PER_LINE)
        .map(|line| BASE64_STANDARD.encode(line) + "\n")
        .collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

impl CaKey {
    fn parse(pem: &[u8], public: Vec<u8>) -> Option<Self> {
        let der = PrivateKeyDer::from_pem_slice(pem).ok()?;
        let key = provider().key_provider.load_private_key(der).ok()?;
        let algorithms = [
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
        ];
        for (scheme, algorithm) in algorithms {
            if let Some(signer) = key.choose_scheme(&[scheme]) {
                return Some(Self { signer, algorithm, public });
            }
        }
        None
    }
}

impl rcgen::PublicKeyData for CaKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for CaKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

#[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn unusable(file: &Path, reason: impl Display) -> Failure {
    Failure::usage(format!("cannot use {}: {reason}", file.display()))
}
