//! Creates valid and invalid certificates for tests, in memory.

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
};

/// The common name of every CA that `rdb dev` creates. Test CAs use it too.
const NAME: &str = "rdb dev authority";

/// A certificate authority.
#[derive(Debug)]
pub struct Ca {
    /// Its certificate, as PEM.
    pub pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    /// Creates a CA with a new key.
    pub fn generate() -> Self {
        Self::with_key(new_key())
    }

    /// Recreates a CA of `rdb dev` from its key.
    pub fn from_key_pem(pem: &str) -> Self {
        Self::with_key(KeyPair::from_pem(pem).expect("a PEM key"))
    }

    fn with_key(key: KeyPair) -> Self {
        let pem = ca_params().self_signed(&key).expect("a certificate").pem();
        Self { pem, issuer: Issuer::new(ca_params(), key) }
    }

    /// Creates a CA that this one signs.
    #[must_use]
    pub fn intermediate(&self) -> Self {
        let key = new_key();
        let pem = ca_params().signed_by(&key, &self.issuer).expect("a certificate").pem();
        Self { pem, issuer: Issuer::new(ca_params(), key) }
    }

    /// Issues a certificate with a new key.
    pub fn issue(&self, leaf: &Leaf<'_>) -> Issued {
        let key = new_key();
        let cert = leaf.params().signed_by(&key, &self.issuer).expect("a certificate");
        Issued { cert, key_pem: key.serialize_pem() }
    }
}

/// A certificate and its key.
#[derive(Debug)]
pub struct Issued {
    /// The certificate.
    pub cert: Certificate,
    /// Its private key, as PEM.
    pub key_pem: String,
}

/// The contents of a certificate to issue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf<'l> {
    /// The common name of the subject.
    pub name: Option<&'l str>,
    /// Its organizational unit.
    pub role: Option<&'l str>,
    /// The alternative name besides localhost.
    pub alternative: &'l str,
    /// An additional alternative name: an IP address.
    pub address: Option<&'l str>,
    /// When it is valid.
    pub valid: Valid,
    /// Whether it is for servers only.
    pub serves_only: bool,
}

/// When a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Valid {
    /// Now, and for longer than any test.
    Now,
    /// Until this year begins.
    Until(i32),
    /// Expired.
    Once,
    /// Not valid yet.
    Later,
}

impl<'l> Leaf<'l> {
    /// A valid certificate for the node `name`.
    pub fn node(name: &'l str) -> Self {
        Self {
            name: Some(name),
            role: Some("node"),
            alternative: name,
            address: None,
            valid: Valid::Now,
            serves_only: false,
        }
    }

    /// A valid certificate for localhost, without a role.
    pub fn localhost() -> Self {
        Self { role: None, ..Self::node("localhost") }
    }

    /// Creates the certificate without a CA.
    pub fn self_signed(&self) -> Issued {
        let key = new_key();
        let cert = self.params().self_signed(&key).expect("a certificate");
        Issued { cert, key_pem: key.serialize_pem() }
    }

    fn params(&self) -> CertificateParams {
        let names = [Some(self.alternative), Some("localhost"), self.address];
        let names: Vec<_> = names.into_iter().flatten().map(str::to_owned).collect();
        let mut params = CertificateParams::new(names).expect("names are text");
        params.distinguished_name = DistinguishedName::new();
        let fields = [(DnType::CommonName, self.name), (DnType::OrganizationalUnitName, self.role)];
        for (field, text) in fields {
            if let Some(text) = text {
                params.distinguished_name.push(field, text);
            }
        }
        match self.valid {
            Valid::Now => {}
            Valid::Until(year) => params.not_after = date_time_ymd(year, 1, 1),
            Valid::Once => params.not_after = date_time_ymd(2001, 1, 1),
            Valid::Later => params.not_before = date_time_ymd(4000, 1, 1),
        }
        if self.serves_only {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        }
        params
    }
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).expect("no names are fine");
    params.distinguished_name.push(DnType::CommonName, NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("ring has this curve")
}
