//! The TLS configuration of the client port.
//!
//! Client certificates are optional, but one that is presented must be valid. Its subject
//! identifies the proxy, the only caller whose request ids are trusted.

use std::sync::Arc;

use certificates::{CertificateError, ClientTrust, Clients, Files, Reloading};

pub use crate::http::trust::TlsConfig;

/// The ALPN protocols, in order of preference.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// The settings that name the CAs of client certificates.
pub(crate) const TRUSTED: &str = "https.client_ca or https.client_only_ca";

/// The TLS configuration for new connections, which is reloaded when its files change.
pub type Tls = Reloading<TlsConfig>;

/// Loads the server's certificate and, if configured, the CAs of client certificates.
/// `client_only_role` is the role of the unregistered clients of the client-only CAs.
pub fn load(files: Files, client_only_role: Option<String>) -> Result<Arc<Tls>, CertificateError> {
    let clients = match files.ca_bundle.as_ref().or(files.client_only_ca.as_ref()) {
        Some(_) => Clients::AnyoneOrCertified,
        None => Clients::Anyone,
    };
    Reloading::new(files, move |read| {
        let trust = ClientTrust::new(read, client_only_role.clone());
        Ok(TlsConfig::new(read.server(clients, &PROTOCOLS)?, trust))
    })
}
