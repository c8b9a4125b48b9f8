//! Loads, reloads and inspects a node's TLS certificates.
//!
//! * [`files`] reads PEM files into [`Credentials`].
//! * [`credentials`] builds rustls configurations from them.
//! * [`reloading`] rebuilds a configuration when its files change.
//! * [`handshake`] explains why a handshake failed, and how to fix it.
//! * [`mod@subject`] reads the name and role of a certificate's holder.
//! * [`trust`] limits that role by the certificate's CA.
//! * [`shared`] checks a certificate that several nodes share.
//! * [`chain`] finds the CAs above a certificate, and [`expiry`] the first of them to expire.
//!
//! This crate opens no sockets: the client listeners and the peer transport do.

pub mod chain;
pub mod credentials;
pub mod expiry;
pub mod files;
pub mod handshake;
pub mod reloading;
pub mod shared;
pub mod subject;
pub mod trust;

mod x509;

#[cfg(test)]
mod fuzz;

pub use credentials::{Clients, Credentials};
pub use expiry::Expiry;
pub use files::{CertificateError, Files};
pub use reloading::Reloading;
pub use subject::{Subject, is_dns_name, subject};
pub use trust::ClientTrust;
pub use x509::Unreadable;
