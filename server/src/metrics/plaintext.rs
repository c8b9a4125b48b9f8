//! Tracks where etcd's API is served without TLS, for the node's status.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::status::Diagnostics;
use parking_lot::Mutex;

/// How long a proxy is reported after its last request. Its health checks come every second.
const PROXY_REMEMBERED: Duration = Duration::from_secs(60);

/// The plaintext listeners of the node and its proxies. Each lock is held for one access.
#[derive(Debug, Default)]
pub(crate) struct PlaintextListeners {
    ports: Mutex<BTreeSet<u16>>,
    proxy_seen: Mutex<Option<Instant>>,
}

impl PlaintextListeners {
    pub(crate) fn record_port(&self, port: u16) {
        self.ports.lock().insert(port);
    }

    pub(crate) fn record_proxy(&self) {
        *self.proxy_seen.lock() = Some(Instant::now());
    }

    pub(crate) fn report(&self, diagnostics: &mut Diagnostics) {
        diagnostics.etcd_plaintext_ports = self.ports.lock().clone();
        diagnostics.etcd_plaintext_proxy =
            self.proxy_seen.lock().is_some_and(|seen| seen.elapsed() < PROXY_REMEMBERED);
    }
}
