//! Signs and stores the certificates that `rdb certs` and `rdb dev` issue.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use certificates::subject::ROLE_NODE;
use disk::Fault;
use disk::fault::OrFault;
use rcgen::{
    Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SigningKey,
};

/// How long before its creation a certificate becomes valid, because clocks differ.
pub(crate) const BACKDATED: Duration = Duration::from_secs(24 * 60 * 60);

/// The holder of a certificate.
pub(crate) struct Holder<'a> {
    pub(crate) name: &'a str,
    pub(crate) role: &'a str,
    /// Further DNS names and IP addresses, which only a node gets.
    pub(crate) node_hosts: &'a [String],
}

/// Generates a key for the holder, and signs its certificate.
pub(crate) fn issue(
    holder: &Holder<'_>,
    issuer: &Issuer<'_, impl SigningKey>,
    expiry: SystemTime,
) -> Result<(KeyPair, Certificate), rcgen::Error> {
    let key = generate_key()?;
    let certificate = params(holder, expiry)?.signed_by(&key, issuer)?;
    Ok((key, certificate))
}

/// Generates a private key.
pub(crate) fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn params(holder: &Holder<'_>, expiry: SystemTime) -> Result<CertificateParams, rcgen::Error> {
    let Holder { name, role, node_hosts } = *holder;
    let mut hosts = vec![name.to_owned()];
    let mut usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if role == ROLE_NODE {
        hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        hosts.extend_from_slice(node_hosts);
        usages.insert(0, ExtendedKeyUsagePurpose::ServerAuth);
    }

    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationalUnitName, role);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    params.use_authority_key_identifier_extension = true;
    params.not_before = (SystemTime::now() - BACKDATED).into();
    params.not_after = expiry.into();
    Ok(params)
}

/// Writes the key before the certificate, so that a certificate never exists without its key.
pub(crate) fn store(
    directory: &Path,
    name: &str,
    key: &str,
    certificate: &str,
) -> Result<(), Fault> {
    let path = directory.join(format!("{name}.crt"));
    disk::file::remove_if_present(&path)?;
    store_key(&directory.join(format!("{name}.key")), key)?;
    disk::file::write_durably(&path, certificate.as_bytes())
}

/// Writes a private key. The file is readable only by its owner from the moment it is created.
fn store_key(path: &Path, key: &str) -> Result<(), Fault> {
    disk::file::remove_if_present(path)?;
    let mut file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .or_fault("create key file", path)?;
    file.write_all(key.as_bytes()).or_fault("write key file", path)?;
    file.sync_all().or_fault("sync key file", path)
}
