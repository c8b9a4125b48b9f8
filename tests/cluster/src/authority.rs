//! A CA that issues valid and invalid certificates for tests.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
};

use crate::cluster::Cluster;

/// The common name of every CA that `rdb dev` creates. Test CAs use it too.
const NAME: &str = "rdb dev authority";

/// A certificate authority.
#[derive(Debug)]
pub struct Authority {
    /// The CA's certificate file.
    pub ca: PathBuf,
    folder: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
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
    /// Expired.
    Once,
    /// Not valid yet.
    Later,
}

impl<'l> Leaf<'l> {
    /// A valid certificate for the node `name`.
    #[must_use]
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
}

impl Authority {
    /// Loads the cluster's CA.
    ///
    /// # Panics
    ///
    /// If it cannot be read.
    #[must_use]
    pub fn of(cluster: &Cluster) -> Self {
        let key = fs::read_to_string(cluster.ca.with_extension("key"));
        let key = KeyPair::from_pem(&key.expect("the CA's key is beside it"));
        let issuer = Issuer::new(params(), key.expect("a PEM key"));
        Self { ca: cluster.ca.clone(), folder: cluster.root().to_owned(), issuer }
    }

    /// Creates an untrusted CA with the same name as the cluster's CA.
    ///
    /// # Panics
    ///
    /// If it cannot be stored.
    #[must_use]
    pub fn stranger_to(cluster: &Cluster) -> Self {
        Self::found(cluster.root(), "stranger")
    }

    /// Creates a CA that stores its certificate as `name.crt` in `folder`, and issues certificates
    /// into that folder.
    ///
    /// # Panics
    ///
    /// If it cannot be stored.
    #[must_use]
    pub fn found(folder: &Path, name: &str) -> Self {
        let (folder, key) = (folder.to_owned(), KeyPair::generate().expect("a key"));
        let ca = folder.join(format!("{name}.crt"));
        let own = params().self_signed(&key).expect("a certificate");
        fs::write(&ca, own.pem()).expect("store a certificate");
        Self { ca, folder, issuer: Issuer::new(params(), key) }
    }

    /// Issues a certificate, and stores it as `file.crt` and `file.key` in the CA's folder.
    ///
    /// # Panics
    ///
    /// If it cannot be stored.
    #[must_use]
    pub fn issue(&self, file: &str, leaf: &Leaf<'_>) -> Pair {
        let (params, key) = (leaf.params(), KeyPair::generate().expect("a key"));
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        self.store(file, &certificate, &key)
    }

    /// Creates a self-signed certificate.
    ///
    /// # Panics
    ///
    /// If it cannot be stored.
    #[must_use]
    pub fn unsigned(&self, file: &str, leaf: &Leaf<'_>) -> Pair {
        let (params, key) = (leaf.params(), KeyPair::generate().expect("a key"));
        let certificate = params.self_signed(&key).expect("a certificate");
        self.store(file, &certificate, &key)
    }

    fn store(&self, file: &str, certificate: &Certificate, key: &KeyPair) -> Pair {
        let path = |ending| self.folder.join(format!("{file}.{ending}"));
        let pair = Pair { cert: path("crt"), key: path("key") };
        store_key(&pair.key, &key.serialize_pem());
        fs::write(&pair.cert, certificate.pem()).expect("store a certificate");
        pair
    }
}

impl Leaf<'_> {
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
            Valid::Once => params.not_after = date_time_ymd(2001, 1, 1),
            Valid::Later => params.not_before = date_time_ymd(4000, 1, 1),
        }
        if self.serves_only {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        }
        params
    }
}

fn params() -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).expect("no names are fine");
    params.distinguished_name.push(DnType::CommonName, NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// Stores a key with mode 0600, because nodes reject keys that other users can read.
fn store_key(path: &Path, pem: &str) {
    let mut options = File::options();
    let file = options.create(true).truncate(true).write(true).mode(0o600).open(path);
    file.expect("make a key file").write_all(pem.as_bytes()).expect("store a key");
}
