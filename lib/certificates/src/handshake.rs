//! Explains why a TLS handshake failed, and how to fix it.
//!
//! The explanations are meant for a log line that already names the remote address. In them,
//! "this node" is the one that logs.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

/// The reason to log for a connection that [`is_plain_http`].
pub const PLAIN_HTTP: &str = "the client sent plain HTTP to a TLS port: use https://";

/// What to do about a key that cannot be verified.
pub const SUPPORTED_KEYS: &str = "reissue it with RSA, P-256, P-384 or Ed25519 instead of P-521";

/// The first bytes of a connection, which [`is_plain_http`] examines.
pub type Opening = [u8; 8];

const METHODS: [&[u8]; 10] = [
    b"GET ",
    b"HEAD ",
    b"POST ",
    b"PUT ",
    b"DELETE ",
    b"OPTIONS ",
    b"CONNECT ",
    b"PATCH ",
    b"TRACE ",
    // HTTP/2 without TLS.
    b"PRI ",
];

/// Whether a connection that starts with these bytes speaks HTTP without TLS. A TLS connection
/// never matches, because its first byte is not a letter.
pub fn is_plain_http(opening: &Opening) -> bool {
    METHODS.iter().any(|method| opening.starts_with(method))
}

/// Explains why a handshake failed, and how to fix it. `trusted` is the name of the setting that
/// holds this node's trusted CAs.
pub fn reason(error: &io::Error, trusted: &str) -> String {
    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return reason_of_tls(error, trusted);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe => {
            "the remote end closed the connection during the handshake".to_owned()
        }
        io::ErrorKind::TimedOut => "the remote end did not finish the handshake in time".to_owned(),
        _ => error.to_string(),
    }
}

/// Like [`reason`], for an error of the TLS library.
pub(crate) fn reason_of_tls(error: &Error, trusted: &str) -> String {
    match error {
        Error::InvalidCertificate(error) => reason_of_certificate(error, trusted),
        Error::NoCertificatesPresented => {
            "the client presented no certificate: this port is for nodes, clients use the https \
             port"
                .to_owned()
        }
        Error::AlertReceived(alert) => reason_of_alert(*alert),
        Error::InvalidMessage(_) => "the remote end does not speak TLS".to_owned(),
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => "the remote end supports neither TLS 1.3 nor 1.2".to_owned(),
        Error::PeerIncompatible(what) => {
            format!("the remote end offers no TLS parameters that this node supports: {what:?}")
        }
        other => other.to_string(),
    }
}

/// Explains why this node rejected the remote certificate.
fn reason_of_certificate(error: &CertificateError, trusted: &str) -> String {
    match error {
        CertificateError::UnknownIssuer => format!(
            "the remote certificate is signed by a CA that this node does not trust: check that \
             the CA is in {trusted}"
        ),
        // Either the CA was recreated with the same name but a new key, or the remote end's own
        // handshake signature is invalid. The two cases cannot be distinguished here.
        CertificateError::BadSignature => format!(
            "the remote certificate is signed by a CA that this node does not trust, or the remote \
             key does not match it: check that the CA is in {trusted}; a CA that was renewed with \
             a new key is another CA"
        ),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the remote certificate has expired: renew it or its CA, or correct this node's clock"
                .to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the remote certificate is not valid yet: correct the clock of this node or of the \
             issuer"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { expected, .. } => {
            let name = expected.to_str();
            format!(
                "the remote certificate is not valid for {name}: reissue it with that alternative \
                 name"
            )
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!(
                "the remote certificate is not valid for {required}: reissue it with that extended \
                 key usage"
            )
        }
        // rustls has no variants for these, and passes on the names that webpki gives them.
        other => match format!("{other:?}") {
            name if name.contains("UnsupportedCertVersion") => {
                "the remote certificate has X.509 version 1: reissue it with an extension, such as \
                 extendedKeyUsage"
                    .to_owned()
            }
            name if name.contains("CaUsedAsEndEntity") => {
                "the remote certificate is a CA's: reissue it with CA:FALSE".to_owned()
            }
            name if name.contains("UnsupportedSignatureAlgorithm") => format!(
                "the remote certificate or its CA uses an unsupported key or hash: {SUPPORTED_KEYS}"
            ),
            _ => format!("the remote certificate is invalid: {other}"),
        },
    }
}

/// Explains why the remote end aborted the handshake, as far as its TLS alert reveals.
fn reason_of_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "the remote end does not trust the CA that signed this node's certificate: give it \
             that CA's certificate"
                .to_owned()
        }
        AlertDescription::CertificateExpired => {
            "the remote end reports that this node's certificate has expired: renew it or its CA, \
             or correct the remote clock"
                .to_owned()
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied => format!(
            "the remote end rejected this node's certificate ({alert:?}): check that the requested \
             host name is among the alternative names"
        ),
        // Go's clients send the first for a key that the server does not list.
        AlertDescription::HandshakeFailure | AlertDescription::InternalError => format!(
            "the remote end aborted the handshake ({alert:?}), as a client does whose certificate \
             has an unsupported key: {SUPPORTED_KEYS}"
        ),
        other => format!("the remote end aborted the handshake ({other:?})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(error: Error) -> String {
        reason(&io::Error::new(io::ErrorKind::InvalidData, error), "peer.ca")
    }

    #[test]
    fn a_reason_names_the_fix() {
        for (error, words) in [
            (CertificateError::UnknownIssuer.into(), "check that the CA is in peer.ca"),
            (CertificateError::BadSignature.into(), "check that the CA is in peer.ca"),
            (CertificateError::Expired.into(), "the remote certificate has expired: renew it"),
            (Error::NoCertificatesPresented, "presented no certificate"),
            (Error::AlertReceived(AlertDescription::UnknownCA), "the remote end does not trust"),
            (Error::AlertReceived(AlertDescription::CertificateExpired), "this node's certificate"),
            (Error::AlertReceived(AlertDescription::BadCertificate), "alternative names"),
            (Error::AlertReceived(AlertDescription::HandshakeFailure), "P-521"),
        ] {
            let reason = of(error);
            assert!(reason.contains(words), "{reason}");
        }
        assert_eq!(
            of(Error::AlertReceived(AlertDescription::DecodeError)),
            "the remote end aborted the handshake (DecodeError)"
        );
    }

    #[test]
    fn sockets_have_their_reasons_too() {
        let of = |kind: io::ErrorKind| reason(&kind.into(), "peer.ca");
        assert!(of(io::ErrorKind::UnexpectedEof).contains("closed the connection"));
        assert!(of(io::ErrorKind::TimedOut).contains("in time"));
        let own = io::Error::new(io::ErrorKind::PermissionDenied, "has another role");
        assert_eq!(reason(&own, "peer.ca"), "has another role");
    }

    #[test]
    fn http_is_distinguished_from_tls() {
        assert!(is_plain_http(b"GET / HT"));
        assert!(is_plain_http(b"PUT /\0\0\0"), "a short one");
        assert!(is_plain_http(b"PRI * HT"));
        assert!(!is_plain_http(b"\x16\x03\x01\x02\0\x01\0\x01"));
        assert!(!is_plain_http(b"SSH-2.0-"));
        assert!(!is_plain_http(&Opening::default()));
    }
}
