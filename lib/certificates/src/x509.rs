//! Parses X.509 certificates. All other modules go through this one.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The bytes are not an X.509 certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("certificate cannot be read: {0}")]
pub struct Unreadable(String);

/// Parses a certificate without verifying it, which is the TLS library's job.
pub(crate) fn parse<'c>(
    certificate: &'c CertificateDer<'_>,
) -> Result<X509Certificate<'c>, Unreadable> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|error| Unreadable(error.to_string()))
}

/// Splits concatenated certificates, up to the first one that cannot be read.
pub(crate) fn split(mut bytes: &[u8]) -> Vec<CertificateDer<'_>> {
    let mut certificates = Vec::new();
    while let Ok((rest, _)) = X509Certificate::from_der(bytes) {
        certificates.push(bytes.split_at(bytes.len() - rest.len()).0.into());
        bytes = rest;
    }
    certificates
}
