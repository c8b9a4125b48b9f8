//! The certificate authority (CA) of a dev cluster.
//!
//! A private CA in `certs/` signs one certificate per node, one for clients and one for
//! administrators. The subject's common name (CN) holds the name, and its organizational unit (OU)
//! the role. Certificates that are still valid are reused.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use certificates::Expiry;
use certificates::subject::{ROLE_ADMIN, ROLE_CLIENT, ROLE_NODE};
use disk::fault::OrFault;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::certs::leaf::{self, BACKDATED, Holder, store};
use crate::exit::Failure;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const CA_DAYS: u32 = 3_650;
// Some TLS clients reject server certificates with a longer lifetime.
const LEAF_DAYS: u32 = 820;
const RENEW_DAYS: u32 = 30;

const CA_FILE_STEM: &str = "ca";
// Must not change: new certificates name it as their issuer, also under an existing CA.
const CA_NAME: &str = "rdb dev authority";

/// A CA whose key is loaded, ready to sign certificates.
pub struct Ca {
    directory: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    /// Generates a key and a certificate for the node.
    pub fn certify_node(&self, name: &str) -> Result<(), Failure> {
        self.certify(name, ROLE_NODE)
    }

    fn certify(&self, name: &str, role: &str) -> Result<(), Failure> {
        let holder = Holder { name, role, node_hosts: &[] };
        let expiry = SystemTime::now() + DAY * LEAF_DAYS;
        let (key, certificate) = leaf::issue(&holder, &self.issuer, expiry)?;
        Ok(store(&self.directory, name, &key.serialize_pem(), &certificate.pem())?)
    }
}

/// How many certificates [`ensure`] created and reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ensured {
    created: usize,
    reused: usize,
}

/// Generates the certificates that these nodes need, if they are missing or expire soon.
pub fn ensure<'a>(
    directory: &Path,
    nodes: impl Iterator<Item = &'a str>,
) -> Result<Ensured, Failure> {
    fs::create_dir_all(directory).or_fault("create directory", directory)?;
    // A new CA invalidates all existing certificates.
    let fresh = !is_valid(directory, CA_FILE_STEM, LEAF_DAYS);
    if fresh {
        let key = leaf::generate_key()?;
        let certificate = root()?.self_signed(&key)?;
        store(directory, CA_FILE_STEM, &key.serialize_pem(), &certificate.pem())?;
    }
    let ca = open(directory)?;
    let nodes = nodes.map(|name| (name, ROLE_NODE));
    let mut ensured = Ensured { created: 0, reused: 0 };
    for (name, role) in nodes.chain([("client", ROLE_CLIENT), ("admin", ROLE_ADMIN)]) {
        if !fresh && is_valid(directory, name, RENEW_DAYS) {
            ensured.reused += 1;
            continue;
        }
        ca.certify(name, role)?;
        ensured.created += 1;
    }
    Ok(ensured)
}

/// Loads the existing CA. It never creates a new one, which running nodes would not trust.
pub fn open(directory: &Path) -> Result<Ca, Failure> {
    let path = directory.join(format!("{CA_FILE_STEM}.key"));
    let pem = text::read_pem(&path).map_err(|error| error.to_string());
    let key = pem.and_then(|pem| KeyPair::from_pem(&pem).map_err(|error| error.to_string()));
    let hint = "restore the file, or restart `rdb dev` without it to generate a new CA and new \
                certificates; the data is kept";
    let key = key.map_err(|error| format!("{error}\nhint: {hint}"));
    let key = key.map_err(Failure::cannot(format!("read the CA key {}", path.display())))?;
    // Signing needs only the issuer's name and key, so the CA certificate is not read.
    Ok(Ca { directory: directory.to_owned(), issuer: Issuer::new(root()?, key) })
}

fn root() -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name.push(DnType::CommonName, CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = (SystemTime::now() - BACKDATED).into();
    params.not_after = (SystemTime::now() + DAY * CA_DAYS).into();
    Ok(params)
}

/// Whether the certificate and its key exist, and the certificate is valid for `days` more days.
fn is_valid(directory: &Path, name: &str, days: u32) -> bool {
    let Ok(pem) = text::read_pem(&directory.join(format!("{name}.crt"))) else { return false };
    let Ok(certificate) = CertificateDer::from_pem_slice(pem.as_bytes()) else { return false };
    let Ok(expiry) = Expiry::from_certificate(&certificate) else { return false };
    directory.join(format!("{name}.key")).exists()
        && !expiry.has_passed(SystemTime::now() + DAY * days)
}

impl fmt::Display for Ensured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.created, self.reused) {
            (created, 0) => write!(f, "{created} created"),
            (0, reused) => write!(f, "{reused} reused"),
            (created, reused) => write!(f, "{created} created, {reused} reused"),
        }
    }
}

#[cfg(test)]
mod tests;
