//! Chooses the request id of a quoted `Idempotency-Key` during an upgrade from release 0.1.0.
//!
//! Release 0.1.0 treats the quotes as part of the key, and a retry must be deduplicated whichever
//! release served the first attempt. So while a 0.1.0 node responds to hellos, requests run under
//! the old id. The other id is looked up first, for as long as a request from that period may still
//! be remembered.
//!
//! This module can be deleted once a release no longer supports upgrading directly from 0.1.0.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::RequestId;
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL};

/// A node that is silent for longer has missed several hellos, and is assumed to serve no clients.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Tracks when this process last saw a node of release 0.1.0.
pub(crate) struct Upgrade {
    /// When this process started. Its predecessor may have run release 0.1.0.
    started: Instant,
    last_seen: Mutex<Option<Instant>>,
}

impl Upgrade {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), last_seen: Mutex::default() }
    }

    /// Records that a node of release 0.1.0 has responded to a hello.
    pub(crate) fn record(&self) {
        *self.last_seen.lock() = Some(Instant::now());
    }

    /// Returns the id to run the request under, and an alias to look up first.
    pub(crate) fn ids(&self, id: RequestId, verbatim: RequestId) -> (RequestId, Option<RequestId>) {
        let last_seen = *self.last_seen.lock();
        if last_seen.is_some_and(|at| at.elapsed() <= SILENCE_MAX) {
            return (verbatim, Some(id));
        }
        let since = last_seen.unwrap_or(self.started).elapsed();
        (id, (since <= CLIENT_ID_TTL + CLIENT_ID_SKEW).then_some(verbatim))
    }
}
