//! Reads certificates and keys from PEM files. Every error names the file.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::credentials::Credentials;
use crate::expiry::Expiry;
use crate::trust;

/// Marks a key with a passphrase: in the first line, or in the second in OpenSSL's own format.
const ENCRYPTED: &str = "ENCRYPTED";

/// The paths of a certificate chain, its key and the trusted CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// The certificate chain, leaf first.
    pub chain: PathBuf,
    /// The private key of the leaf certificate.
    pub key: PathBuf,
    /// The certificates of the trusted CAs.
    pub ca_bundle: Option<PathBuf>,
    /// The certificates of CAs that may identify only ordinary clients.
    pub client_only_ca: Option<PathBuf>,
}

/// Why certificates cannot be used. The message names the file that the operator must fix.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(pub(crate) String);

impl CertificateError {
    /// `problem` continues a sentence that begins with the path.
    pub(crate) fn for_file(path: &Path, problem: impl Display) -> Self {
        Self(format!("{} {problem}", path.display()))
    }

    pub(crate) fn invalid_ca(path: &Path, problem: impl Display) -> Self {
        Self::for_file(path, format!("cannot be used as a CA certificate: {problem}"))
    }
}

impl Files {
    /// Returns all paths, so that they can be watched for changes.
    pub fn paths(&self) -> Vec<PathBuf> {
        let mut paths = vec![self.chain.clone(), self.key.clone()];
        paths.extend(self.ca_bundle.clone());
        paths.extend(self.client_only_ca.clone());
        paths
    }

    /// Reads and parses each file once.
    pub fn read(&self) -> Result<Credentials, CertificateError> {
        let chain = read_certificates(&self.chain)?;
        let key = read_key(&self.key)?;
        let full = self.ca_bundle.as_deref().map_or(Ok(Vec::new()), read_certificates)?;
        let expiry = chain_expiry(&self.chain, &chain, &full)?;
        let client_only = self.read_client_only(&full)?;
        let roots = root_store(self.ca_bundle.as_deref(), full)?.into();
        let client_only_roots = root_store(self.client_only_ca.as_deref(), client_only)?.into();
        Ok(Credentials { files: self.clone(), chain, key, roots, client_only_roots, expiry })
    }

    fn read_client_only(
        &self,
        full: &[CertificateDer<'_>],
    ) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let Some(path) = &self.client_only_ca else { return Ok(Vec::new()) };
        trust::client_only_cas(&read_certificates(path)?, full).map_err(|reason| {
            CertificateError::for_file(
                path,
                format!("cannot be trusted for clients only: {reason}"),
            )
        })
    }
}

fn root_store(
    path: Option<&Path>,
    cas: Vec<CertificateDer<'_>>,
) -> Result<RootCertStore, CertificateError> {
    let mut roots = RootCertStore::empty();
    let Some(path) = path else { return Ok(roots) };
    for ca in cas {
        roots.add(ca).map_err(|error| CertificateError::invalid_ca(path, error))?;
    }
    Ok(roots)
}

fn chain_expiry(
    path: &Path,
    chain: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
) -> Result<Expiry, CertificateError> {
    let (leaf, intermediates) =
        chain.split_first().expect("a file without certificates is rejected");
    Expiry::from_chain(leaf, &[intermediates, trusted].concat())
        .map_err(|error| CertificateError(format!("{}: {error}", path.display())))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let pem = read_file(path)?;
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| not_pem(path, &error))?;
    if certificates.is_empty() {
        let problem = "contains no certificate (no `BEGIN CERTIFICATE` block)";
        return Err(CertificateError::for_file(path, problem));
    }
    Ok(certificates)
}

fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, CertificateError> {
    let pem = read_file(path)?;
    if pem.contains(ENCRYPTED) {
        let file = path.display();
        return Err(CertificateError(format!(
            "the key in {file} has a passphrase, which is not supported; remove it with \
             `openssl pkey -in {file} -out NEW`"
        )));
    }
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => CertificateError::for_file(
            path,
            "contains no private key (no `BEGIN ... PRIVATE KEY` block)",
        ),
        error => not_pem(path, &error),
    })
}

fn read_file(path: &Path) -> Result<String, CertificateError> {
    text::read_pem(path)
        .map_err(|error| CertificateError(format!("cannot read {}: {error}", path.display())))
}

/// Reports only the kind of a PEM error, because some variants quote the file's content.
fn not_pem(path: &Path, error: &pem::Error) -> CertificateError {
    let problem = match error {
        pem::Error::MissingSectionEnd { .. } => "a block has no END line",
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is malformed",
        pem::Error::Base64Decode(_) => "a block is not base64",
        _ => "parsing failed",
    };
    CertificateError::for_file(path, format!("is not valid PEM: {problem}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pki::{Issued, Leaf};

    use super::*;
    use crate::credentials::Clients;

    fn made(folder: &tempfile::TempDir) -> Files {
        let Issued { cert, key_pem } = Leaf::localhost().self_signed();
        let (chain, key) = (folder.path().join("node.crt"), folder.path().join("node.key"));
        fs::write(&chain, cert.pem()).unwrap();
        fs::write(&key, key_pem).unwrap();
        Files { ca_bundle: Some(chain.clone()), chain, key, client_only_ca: None }
    }

    fn read_error(files: &Files) -> String {
        files.read().unwrap_err().to_string()
    }

    #[test]
    fn errors_name_the_file_and_what_is_wrong() {
        let folder = tempfile::tempdir().unwrap();
        let good = made(&folder);
        let read = good.read().unwrap();
        assert!(read.server(Clients::AnyoneOrCertified, &[b"h2"]).is_ok());
        assert!(read.client(&[b"h2"]).is_ok());
        let swapped = read_error(&Files { chain: good.key.clone(), ..good.clone() });
        assert!(swapped.ends_with("contains no certificate (no `BEGIN CERTIFICATE` block)"));
        let swapped = read_error(&Files { key: good.chain.clone(), ..good.clone() });
        assert!(swapped.contains("contains no private key"), "{swapped}");
        let encrypted = folder.path().join("encrypted.key");
        fs::write(&encrypted, "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAA==\n").unwrap();
        let encrypted = read_error(&Files { key: encrypted, ..good.clone() });
        assert!(encrypted.contains("encrypted.key has a passphrase"), "{encrypted}");
        let missing = read_error(&Files { chain: "/nowhere/node.crt".into(), ..good.clone() });
        assert!(missing.starts_with("cannot read /nowhere/node.crt: "), "{missing}");
        let trustless = Files { ca_bundle: Some(good.key.clone()), ..good.clone() };
        assert!(read_error(&trustless).contains("node.key contains no certificate"));
        fs::write(&good.chain, "-----BEGIN CERTIFICATE-----\nAAAA\n").unwrap();
        let torn = read_error(&good);
        assert!(torn.ends_with("node.crt is not valid PEM: a block has no END line"), "{torn}");
    }

    #[test]
    fn a_byte_order_mark_or_a_latin_1_comment_changes_no_credentials() {
        let encodings: [fn(&str) -> Vec<u8>; 3] = [
            |pem| format!("\u{feff}{pem}").into_bytes(),
            |pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
            |pem| [b"Bag Attributes\n    friendlyName: Z\xfcrich\n", pem.as_bytes()].concat(),
        ];
        for encode in encodings {
            let folder = tempfile::tempdir().unwrap();
            let files = made(&folder);
            let clean = files.read().unwrap();

            for path in [&files.chain, &files.key] {
                fs::write(path, encode(&fs::read_to_string(path).unwrap())).unwrap();
            }
            let encoded = files.read().unwrap();

            assert_eq!(encoded.chain, clean.chain);
            assert_eq!(encoded.key, clean.key);
            assert_eq!(encoded.roots.roots, clean.roots.roots);
        }
    }

    #[test]
    fn a_der_file_or_a_malformed_byte_in_a_block_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let files = made(&folder);
        let der = files.read().unwrap().chain.remove(0);

        for (content, problem) in [
            (&der[..], "node.crt contains no certificate"),
            (b"-----BEGIN CERTIFICATE-----\nAA\xfcAA\n-----END CERTIFICATE-----\n", "not base64"),
            (b"\xff\xfe\n\0-", "node.crt: line 2: the text is not valid UTF-16LE"),
        ] {
            fs::write(&files.chain, content).unwrap();
            let error = read_error(&files);
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn a_key_of_another_certificate_is_rejected() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mixed = Files { key: made(&there).key, ..made(&here) }.read().unwrap();
        let server = mixed.server(Clients::Anyone, &[]);
        assert!(server.unwrap_err().to_string().starts_with("cannot use "));
    }
}
