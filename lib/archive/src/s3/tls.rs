//! Trusts the certificates in `backup.s3_ca`, in addition to the system's.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA, and rustls rejects a CA as a
//! server's certificate. curl accepts it if it is itself in the trusted file, and so does rdb.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, SignatureScheme};

use crate::Error;

#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    chains: rustls_platform_verifier::Verifier,
}

/// Returns a verifier that trusts the certificates in a PEM file.
pub(super) fn trusting(file: &Path) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let pem = text::read_pem(file).map_err(|error| Error::invalid(error.to_string()))?;
    let trusted: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .unwrap_or_default();
    if trusted.is_empty() {
        return Err(Error::invalid("the file has no PEM certificate"));
    }

    let provider = dial::tls::provider();
    let chains =
        rustls_platform_verifier::Verifier::new_with_extra_roots(trusted.clone(), provider)
            .map_err(|error| Error::invalid(error.to_string()))?;
    Ok(Arc::new(Verifier { trusted, chains }))
}

/// Checks the dates and the name of a certificate that needs no issuer.
fn verify_trusted(
    leaf: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let now = now.as_secs().cast_signed();
    if now < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    verify_server_name(&ParsedCertificate::try_from(leaf)?, name)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.trusted.iter().any(|trusted| trusted == leaf) {
            return verify_trusted(leaf, name, now).map(|()| ServerCertVerified::assertion());
        }
        self.chains.verify_server_cert(leaf, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    fn self_signed_ca() -> CertificateDer<'static> {
        let mut parameters = CertificateParams::new(["store".to_owned()]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_before = date_time_ymd(2020, 1, 1);
        parameters.not_after = date_time_ymd(2030, 1, 1);
        parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn a_self_signed_ca_serves_only_if_it_is_trusted_current_and_has_the_name() {
        let own = self_signed_ca();
        let provider = dial::tls::provider();
        let chains =
            rustls_platform_verifier::Verifier::new_with_extra_roots([own.clone()], provider);
        let verifier = Verifier { trusted: vec![own.clone()], chains: chains.unwrap() };
        let accepts = |leaf: &CertificateDer<'_>, name: &str, year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 8_766));
            verifier.verify_server_cert(leaf, &[], &name.try_into().unwrap(), &[], now).is_ok()
        };

        assert_eq!(
            [2019, 2025, 2031].map(|year| accepts(&own, "store", year)),
            [false, true, false]
        );
        assert!(!accepts(&own, "other", 2025));
        assert!(!accepts(&self_signed_ca(), "store", 2025));
    }
}
