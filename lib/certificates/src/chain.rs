//! Finds the CAs above a certificate.

use rustls::pki_types::CertificateDer;
use x509_parser::oid_registry::OID_PKCS1_SHA1WITHRSA;
use x509_parser::prelude::X509Certificate;

use crate::credentials::provider;
use crate::x509;

/// Returns the CAs to send after `leaf`, nearest first, or none if a root has signed it.
pub fn to_send<'c>(
    leaf: &CertificateDer<'_>,
    cas: &'c [CertificateDer<'_>],
) -> Vec<CertificateDer<'c>> {
    let Ok(leaf) = x509::parse(leaf) else { return Vec::new() };
    let issuers = issuers(&leaf, cas);
    issuers.iter().skip_while(|ca| is_root(ca)).map(|ca| ca.as_raw().into()).collect()
}

/// Returns the issuer of `leaf`, the issuer of that CA and so on, as far as `cas` has them. If a CA
/// was renewed with the same key, the certificate that expires last counts.
pub(crate) fn issuers<'c>(
    leaf: &X509Certificate<'_>,
    cas: &'c [CertificateDer<'_>],
) -> Vec<X509Certificate<'c>> {
    let mut unused: Vec<_> = cas.iter().flat_map(x509::parse).collect();
    let mut issuers: Vec<X509Certificate<'c>> = Vec::new();
    while !issuers.last().is_some_and(is_root) {
        let child = issuers.last().unwrap_or(leaf);
        let signers =
            unused.extract_if(.., |ca| ca.subject() == child.issuer() && has_signed(ca, child));
        let Some(issuer) = signers.max_by_key(|ca| ca.validity().not_after) else { break };
        issuers.push(issuer);
    }
    issuers
}

pub(crate) fn is_root(ca: &X509Certificate<'_>) -> bool {
    // Old roots have signed themselves with SHA-1, which rustls does not verify.
    let is_legacy = ca.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA;
    has_signed(ca, ca) || (is_legacy && ca.issuer() == ca.subject())
}

pub(crate) fn has_signed(issuer: &X509Certificate<'_>, ca: &X509Certificate<'_>) -> bool {
    let signed = ca.tbs_certificate.as_ref();
    let signature = &ca.signature_value.data;
    let mut algorithms = provider().signature_verification_algorithms.all.iter();
    algorithms.any(|algorithm| algorithm.verify_signature(key(issuer), signed, signature).is_ok())
}

pub(crate) fn key<'c>(ca: &'c X509Certificate<'_>) -> &'c [u8] {
    &ca.tbs_certificate.subject_pki.subject_public_key.data
}
