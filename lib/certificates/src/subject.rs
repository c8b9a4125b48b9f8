//! Reads the name and role of a certificate's holder.
//!
//! The name is the subject's common name (CN). The role is its organizational unit (OU): `node`,
//! `client`, `admin` or `proxy`.

use rustls::pki_types::{CertificateDer, DnsName};
use x509_parser::asn1_rs::Tag;
use x509_parser::x509::AttributeTypeAndValue;

use crate::x509::{self, Unreadable};

/// The role of nodes, which may connect to the peer port.
pub const ROLE_NODE: &str = "node";

/// The role of proxies, whose request ids the client API trusts.
pub const ROLE_PROXY: &str = "proxy";

/// The role of the operator, who may do everything.
pub const ROLE_ADMIN: &str = "admin";

/// The role of ordinary clients, whose names can be granted permissions.
pub const ROLE_CLIENT: &str = "client";

/// The identity of a certificate's holder.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The common name (CN). It is empty if a certificate with a default role has none.
    pub name: String,
    /// The organizational unit (OU).
    pub role: String,
    /// The role of access control that the CA's clients have, unless their name is registered.
    pub default_role: Option<String>,
}

impl Subject {
    /// Describes a certificate whose CA has no default role.
    pub fn new(name: impl Into<String>, role: impl Into<String>) -> Self {
        Self { name: name.into(), role: role.into(), default_role: None }
    }
}

/// Why a certificate has no usable name and role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubjectError {
    /// The bytes are not an X.509 certificate.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The field is missing, repeated or not text.
    #[error("certificate subject has no single {0}")]
    Missing(&'static str),
}

/// Whether `name` is valid as a DNS alternative name in a certificate. For example, `1` and `db.1`
/// are not, because they look like parts of IP addresses.
pub fn is_dns_name(name: &str) -> bool {
    DnsName::try_from(name).is_ok()
}

/// Reads the subject of a certificate that the TLS library has verified.
pub fn subject(certificate: &CertificateDer<'_>) -> Result<Subject, SubjectError> {
    let certificate = x509::parse(certificate)?;
    let subject = certificate.subject();
    let name = single(subject.iter_common_name(), "common name (CN)")?;
    let role = single(subject.iter_organizational_unit(), "organizational unit (OU)")?;
    Ok(Subject::new(name, role))
}

/// Reads only the role, for a certificate that need not have a name.
pub(crate) fn role(certificate: &CertificateDer<'_>) -> Result<String, SubjectError> {
    let certificate = x509::parse(certificate)?;
    single(certificate.subject().iter_organizational_unit(), "organizational unit (OU)")
}

/// Reads the subject of a verified certificate as that of an ordinary client, whatever its OU is.
/// With a default role, it needs no name.
pub(crate) fn client(
    certificate: &CertificateDer<'_>,
    default_role: Option<&str>,
) -> Result<Subject, SubjectError> {
    let certificate = x509::parse(certificate)?;
    let name = match single(certificate.subject().iter_common_name(), "common name (CN)") {
        Err(_) if default_role.is_some() => String::new(),
        name => name?,
    };
    Ok(Subject { default_role: default_role.map(str::to_owned), ..Subject::new(name, ROLE_CLIENT) })
}

fn single<'a>(
    mut fields: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
    what: &'static str,
) -> Result<String, SubjectError> {
    let first = fields.next().and_then(text);
    match (first, fields.next()) {
        (Some(text), None) => Ok(text),
        _ => Err(SubjectError::Missing(what)),
    }
}

/// Decodes any of the string types of RFC 5280, 4.1.2.4. Like OpenSSL, and so the proxy, it reads
/// a `TeletexString` as Latin-1.
fn text(field: &AttributeTypeAndValue<'_>) -> Option<String> {
    let width = match field.attr_value().tag() {
        Tag::TeletexString => 1,
        Tag::BmpString => 2,
        Tag::UniversalString => 4,
        _ => return field.as_str().ok().map(str::to_owned),
    };
    let character = |bytes: &[u8]| {
        let code = bytes.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
        char::from_u32(code).filter(|_| bytes.len() == width)
    };
    field.as_slice().chunks(width).map(character).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair};

    use super::*;

    fn certificate(fields: &[(DnType, impl Into<DnValue> + Clone)]) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["n0".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for (field, text) in fields {
            params.distinguished_name.push(field.clone(), text.clone());
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn name_and_role_are_read_from_the_subject() {
        let certificate = certificate(&[
            (DnType::CommonName, "rdb_replica_0"),
            (DnType::OrganizationalUnitName, "node"),
        ]);
        let expected = Subject::new("rdb_replica_0", "node");
        assert_eq!(subject(&certificate), Ok(expected));
    }

    #[test]
    fn every_string_type_is_decoded() {
        for (value, name) in [
            (DnValue::TeletexString("web_1".try_into().unwrap()), "web_1"),
            (DnValue::BmpString("\u{436}_1".try_into().unwrap()), "\u{436}_1"),
            (DnValue::UniversalString("\u{1f600}".try_into().unwrap()), "\u{1f600}"),
        ] {
            let fields = [DnType::CommonName, DnType::OrganizationalUnitName];
            let certificate = certificate(&fields.map(|field| (field, value.clone())));
            assert_eq!(subject(&certificate), Ok(Subject::new(name, name)));
        }
    }

    #[test]
    fn a_certificate_without_a_role_has_no_subject() {
        let certificate = certificate(&[(DnType::CommonName, "rdb_replica_0")]);
        assert!(matches!(subject(&certificate), Err(SubjectError::Missing(_))));
    }
}
