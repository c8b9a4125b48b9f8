//! The expiry time of a certificate, or of its chain.

use std::fmt;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use x509_parser::time::ASN1Time;

use crate::chain;
use crate::x509::{self, Unreadable};

/// The last second in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    time: ASN1Time,
    is_of_ca: bool,
}

impl Expiry {
    /// Reads the expiry time from a certificate.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Result<Self, Unreadable> {
        Self::from_chain(certificate, &[])
    }

    /// Returns the earliest expiry of `leaf` and of the CAs above it. Other `cas` do not count.
    pub fn from_chain(
        leaf: &CertificateDer<'_>,
        cas: &[CertificateDer<'_>],
    ) -> Result<Self, Unreadable> {
        let leaf = x509::parse(leaf)?;
        let mut earliest = Self { time: leaf.validity().not_after, is_of_ca: false };
        for ca in chain::issuers(&leaf, cas) {
            let time = ca.validity().not_after;
            if time <= earliest.time && ca.as_raw() != leaf.as_raw() {
                earliest = Self { time, is_of_ca: true };
            }
        }
        Ok(earliest)
    }

    /// Whether a CA expires at this time, so that renewing only the leaf does not help.
    pub fn is_of_ca(self) -> bool {
        self.is_of_ca
    }

    /// Returns the expiry time in seconds since the Unix epoch.
    pub fn unix_seconds(self) -> i64 {
        self.time.timestamp()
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
        self.time.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pki::{Leaf, Valid};
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn the_last_second_is_valid_and_the_next_is_not() {
        let certificate =
            Leaf { valid: Valid::Until(2030), ..Leaf::localhost() }.self_signed().cert;
        let expiry = Expiry::from_certificate(certificate.der()).unwrap();
        assert_eq!(expiry.unix_seconds(), 1_893_456_000);
        assert_eq!(expiry.to_string(), "Jan  1 00:00:00 2030 +00:00");
        let last = SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000);
        assert!(!expiry.has_passed(last));
        assert!(expiry.has_passed(last + Duration::from_secs(1)));
    }

    fn params(name: &str, year: i32) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        params
    }

    #[test]
    fn a_chain_expires_with_its_first_certificate_and_other_cas_do_not_count() {
        let [root_key, team_key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let sign = |name, year, key: &KeyPair, ca, ca_key: &KeyPair| {
            let issuer = Issuer::new(params(ca, year), ca_key);
            params(name, year).signed_by(key, &issuer).unwrap().der().clone()
        };
        let root = |year| sign("root", year, &root_key, "root", &root_key);
        let team = |year| sign("team", year, &team_key, "root", &root_key);
        let namesake = sign("root", 2020, &other_key, "root", &other_key);
        let leaf = sign("leaf", 2040, &other_key, "team", &team_key);

        for (cas, year, is_of_ca) in [
            (vec![], 2040, false),
            (vec![team(2050), namesake, root(2060)], 2040, false),
            (vec![team(2030), root(2060)], 2030, true),
            (vec![root(2035), team(2050)], 2035, true),
            (vec![team(2040)], 2040, true),
            (vec![team(2050), root(2020), root(2060)], 2040, false),
        ] {
            let expiry = Expiry::from_chain(&leaf, &cas).unwrap();
            assert_eq!((expiry.time.to_datetime().year(), expiry.is_of_ca), (year, is_of_ca));
        }
    }

    #[test]
    fn reading_the_expiry_of_a_malformed_certificate_fails() {
        assert!(Expiry::from_certificate(&CertificateDer::from(vec![0; 8])).is_err());
    }
}
