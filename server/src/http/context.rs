//! Where a request arrived.

/// The socket at which requests arrive.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
    /// The collection of an etcd listener, which serves only etcd's API and the probes.
    pub(crate) etcd_store: Option<String>,
}
