//! A CA that stores the certificates that it issues as files.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use pki::{Ca, Issued};
pub use pki::{Leaf, Valid};

use crate::cluster::Cluster;

/// A certificate authority.
#[derive(Debug)]
pub struct TestCa {
    /// The CA's certificate file.
    pub ca: PathBuf,
    folder: PathBuf,
    issuer: Ca,
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

impl TestCa {
    /// Loads the cluster's CA.
    pub fn of(cluster: &Cluster) -> Self {
        let key = fs::read_to_string(cluster.ca.with_extension("key"));
        let issuer = Ca::from_key_pem(&key.expect("the CA's key is beside it"));
        Self { ca: cluster.ca.clone(), folder: cluster.root().to_owned(), issuer }
    }

    /// Creates an untrusted CA with the same name as the cluster's CA.
    pub fn untrusted(cluster: &Cluster) -> Self {
        Self::new(cluster.root(), "stranger")
    }

    /// Creates a CA that stores its certificate as `name.crt` in `folder`, and issues certificates
    /// into that folder.
    pub fn new(folder: &Path, name: &str) -> Self {
        let issuer = Ca::generate();
        let ca = folder.join(format!("{name}.crt"));
        fs::write(&ca, &issuer.pem).expect("store a certificate");
        Self { ca, folder: folder.to_owned(), issuer }
    }

    /// Issues a certificate, and stores it as `file.crt` and `file.key` in the CA's folder.
    pub fn issue(&self, file: &str, leaf: &Leaf<'_>) -> Pair {
        self.store(file, &self.issuer.issue(leaf))
    }

    /// Like [`Self::issue`], but through a new intermediate, which follows in the same file.
    pub fn issue_chain(&self, file: &str, leaf: &Leaf<'_>) -> Pair {
        let intermediate = self.issuer.intermediate();
        let issued = intermediate.issue(leaf);
        let pair = self.store(file, &issued);
        fs::write(&pair.cert, issued.cert.pem() + &intermediate.pem).expect("store a chain");
        pair
    }

    /// Creates a self-signed certificate.
    pub fn unsigned(&self, file: &str, leaf: &Leaf<'_>) -> Pair {
        self.store(file, &leaf.self_signed())
    }

    fn store(&self, file: &str, issued: &Issued) -> Pair {
        let path = |ending| self.folder.join(format!("{file}.{ending}"));
        let pair = Pair { cert: path("crt"), key: path("key") };
        store_key(&pair.key, &issued.key_pem);
        fs::write(&pair.cert, issued.cert.pem()).expect("store a certificate");
        pair
    }
}

/// Stores a key with mode 0600, because nodes reject keys that other users can read.
fn store_key(path: &Path, pem: &str) {
    let mut options = File::options();
    let file = options.create(true).truncate(true).write(true).mode(0o600).open(path);
    file.expect("make a key file").write_all(pem.as_bytes()).expect("store a key");
}
