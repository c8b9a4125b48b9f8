//! Collects where a cluster serves etcd's API without TLS.

use std::collections::BTreeSet;

use crate::status::Diagnostics;

/// The plaintext listeners that nodes have reported.
#[derive(Default)]
pub(super) struct Plaintext {
    listeners: BTreeSet<String>,
}

impl Plaintext {
    pub(super) fn add(&mut self, node: &str, diagnostics: &Diagnostics) {
        let ports = diagnostics.etcd_plaintext_ports.iter();
        self.listeners.extend(ports.map(|port| format!("{node}:{port}")));
        self.listeners.extend(diagnostics.etcd_plaintext_proxy.then(|| "the proxy".to_owned()));
    }

    pub(super) fn warning(self) -> Option<String> {
        let listeners = self.listeners.into_iter().collect::<Vec<_>>().join(", ");
        (!listeners.is_empty()).then(|| {
            format!("{listeners}: etcd's API is served in plaintext; keep that network private")
        })
    }
}
