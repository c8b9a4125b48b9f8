//! Fuzz tests for the parsing of certificates and PEM files.

use std::fs;

use fuzz::{Taken, Target};
use pki::{Issued, Leaf};
use rustls::pki_types::CertificateDer;

use crate::subject::SubjectError;
use crate::{Expiry, Files, subject};

/// Generates a certificate with this name and role, and its key.
fn made(name: &str, role: &str) -> Issued {
    Leaf { name: Some(name), role: Some(role), ..Leaf::node("n0") }.self_signed()
}

#[test]
fn fuzz_certificates() {
    let seeds = [("rdb_replica_0", "node"), ("\u{fc}", "proxy")]
        .map(|(name, role)| made(name, role).cert.der().to_vec());
    Target::new("certificates", seeds).memory(|bytes| 32 * bytes + 16_384).run(|input| {
        let read = |bytes: &[u8]| {
            let certificate = CertificateDer::from(bytes);
            let expiry = Expiry::from_certificate(&certificate).map_err(SubjectError::from)?;
            Ok::<_, SubjectError>((subject(&certificate)?, expiry))
        };
        match input.decode(read) {
            Ok((subject, expiry)) => {
                assert!(!expiry.to_string().is_empty());
                assert_eq!(read(input.bytes), Ok((subject, expiry)));
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        }
    });
}

/// Uses one file as chain, key and CA bundle.
#[test]
fn fuzz_pem_files() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("all.pem");
    let Issued { cert, key_pem } = made("rdb_replica_0", "node");
    let seed = [cert.pem(), key_pem].concat();
    let files = Files {
        chain: path.clone(),
        key: path.clone(),
        ca_bundle: Some(path.clone()),
        client_only_ca: None,
    };
    Target::new("pem files", [seed])
        .words([
            "-----BEGIN ",
            "-----END ",
            "CERTIFICATE-----\n",
            "PRIVATE KEY-----\n",
            "\r\n",
            "=",
        ])
        .memory(|bytes| 32 * bytes + 65_536)
        .run(|input| {
            // Create a new file each time, because ext4 syncs a file that is overwritten.
            let _absent = fs::remove_file(&path);
            fs::write(&path, input.bytes).unwrap();
            match input.decode(|_| files.read()) {
                Ok(_) => Taken::Read,
                Err(why) => {
                    assert!(why.to_string().contains("all.pem"), "{why}");
                    Taken::refused(why)
                }
            }
        });
}
