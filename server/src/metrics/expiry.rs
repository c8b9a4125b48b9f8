//! Tracks when the certificates in use expire, for metrics and health.
//!
//! A certificate is recorded here when it is loaded or replaced.

use std::collections::BTreeMap;

use api::status::ExpiringCertificate;
use certificates::Expiry;
use parking_lot::Mutex;

/// Health warns this long before an expiry, as the alert rule does.
const WARNING_MS: u64 = 14 * 24 * 3_600_000;

/// What a certificate is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Presented to clients.
    Https,
    /// Presented to other nodes, by both ends of a connection.
    Peer,
    /// Presented by the proxy, which has no such metric of its own.
    Proxy,
}

/// When the certificates in use expire.
#[derive(Debug, Default)]
pub struct Expiries {
    /// Held for an assignment only.
    by_role: Mutex<BTreeMap<Role, Expiry>>,
}

impl Role {
    /// Returns the value of the label `role` in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Peer => "peer",
            Self::Proxy => "proxy",
        }
    }
}

impl Expiries {
    /// Records the expiry of the certificate that is now in use as `role`.
    pub fn record(&self, role: Role, expiry: Expiry) {
        self.by_role.lock().insert(role, expiry);
    }

    /// Returns the latest expiry for each role.
    pub(crate) fn read(&self) -> BTreeMap<Role, Expiry> {
        self.by_role.lock().clone()
    }

    /// Returns the certificates that have expired, or soon will.
    pub(crate) fn expiring(&self, now_ms: u64) -> Vec<ExpiringCertificate> {
        let all = self.read().into_iter().map(|(role, expiry)| {
            let mut certificate = ExpiringCertificate::default();
            certificate.role = role.name().to_owned();
            certificate.ca = expiry.is_of_ca();
            certificate.expires_ms = u64::try_from(expiry.unix_seconds()).unwrap_or(0) * 1_000;
            certificate.expired = certificate.expires_ms < now_ms;
            certificate
        });
        all.filter(|certificate| certificate.expires_ms < now_ms + WARNING_MS).collect()
    }
}

#[cfg(test)]
mod tests {
    use pki::{Leaf, Valid};

    use super::*;

    #[test]
    fn a_new_expiry_replaces_the_previous_one() {
        let expiries = Expiries::default();
        for year in [2030, 2031] {
            let leaf = Leaf { valid: Valid::Until(year), ..Leaf::localhost() };
            let certificate = leaf.self_signed().cert;
            let expiry = Expiry::from_certificate(certificate.der()).unwrap();
            expiries.record(Role::Https, expiry);
            assert_eq!(expiries.read(), BTreeMap::from([(Role::Https, expiry)]));
        }
    }
}
