//! Identifies clients by their certificates, including those that the proxy forwards.
//!
//! The proxy trusts only the cluster's CA. It forwards any other certificate with each request, and
//! the node verifies that against its client-only CAs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use certificates::{ClientTrust, Subject};
use parking_lot::Mutex;
use runtime::throttle::Throttle;
use rustls::{ServerConfig, ServerConnection};

/// How long a forwarded chain is not verified again, and so how late its expiry is noticed.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The most chains in the cache. The proxy forwards up to 4 KiB for each.
const CACHED_MAX: usize = 1_024;

/// The TLS configuration of the client ports, as of one load of its files.
#[derive(Debug)]
pub struct TlsConfig {
    pub(crate) server: Arc<ServerConfig>,
    trust: ClientTrust,
    /// Recent results, by the header's value. Held for a lookup only.
    forwarded: Mutex<HashMap<Box<[u8]>, Cached>>,
    rejections_log: Throttle,
}

#[derive(Debug)]
struct Cached {
    subject: Option<Arc<Subject>>,
    verified: Instant,
}

impl TlsConfig {
    pub(crate) fn new(server: ServerConfig, trust: ClientTrust) -> Self {
        let server = Arc::new(server);
        Self { server, trust, forwarded: Mutex::default(), rejections_log: Throttle::default() }
    }

    /// Identifies the client of a connection that was accepted with this configuration.
    pub(crate) fn identify(&self, session: &ServerConnection) -> Option<Subject> {
        self.trust.identify(session.peer_certificates()?)
    }

    /// Identifies the proxy's client by [`FORWARDED_CHAIN`](api::wire::headers::FORWARDED_CHAIN).
    pub(crate) fn identify_forwarded(&self, header: &[u8]) -> Option<Arc<Subject>> {
        if let Some(cached) = self.forwarded.lock().get(header)
            && cached.verified.elapsed() < CACHE_TTL
        {
            return cached.subject.clone();
        }
        let mut chain = Vec::new();
        for part in header.split(|byte| *byte == b':') {
            BASE64_STANDARD.decode_vec(part, &mut chain).ok()?;
        }
        let subject = self.trust.identify_forwarded(&chain).map(Arc::new);
        if subject.is_none()
            && let Some(left_out) = self.rejections_log.pass(Instant::now())
            && let Some(reason) = self.trust.forwarded_problem(&chain)
        {
            tracing::info!(reason, left_out, "ignored a certificate that the proxy forwarded");
        }

        let mut cache = self.forwarded.lock();
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        cache.insert(header.into(), Cached { subject: subject.clone(), verified: Instant::now() });
        subject
    }
}
