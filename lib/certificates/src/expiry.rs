//! The expiry time of a certificate.

use std::fmt;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use x509_parser::time::ASN1Time;

use crate::x509::{self, Unreadable};

/// The last second in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry(ASN1Time);

impl Expiry {
    /// Reads the expiry time from a certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, Unreadable> {
        Ok(Self(x509::parse(certificate)?.validity().not_after))
    }

    /// Returns the expiry time in seconds since the Unix epoch.
    pub fn unix_seconds(self) -> i64 {
        self.0.timestamp()
    }

    /// Whether the certificate has expired at `now`.
    pub fn has_passed(self, now: SystemTime) -> bool {
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX) > self.unix_seconds()
    }
}

/// Formats like `openssl x509 -enddate`, but with a numeric time zone.
impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pki::{Leaf, Valid};

    use super::*;

    #[test]
    fn the_last_second_is_valid_and_the_next_is_not() {
        let certificate =
            Leaf { valid: Valid::Until(2030), ..Leaf::localhost() }.self_signed().cert;
        let expiry = Expiry::of(certificate.der()).unwrap();
        assert_eq!(expiry.unix_seconds(), 1_893_456_000);
        assert_eq!(expiry.to_string(), "Jan  1 00:00:00 2030 +00:00");
        let last = SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000);
        assert!(!expiry.has_passed(last));
        assert!(expiry.has_passed(last + Duration::from_secs(1)));
    }

    #[test]
    fn reading_the_expiry_of_a_malformed_certificate_fails() {
        assert!(Expiry::of(&CertificateDer::from(vec![0; 8])).is_err());
    }
}
