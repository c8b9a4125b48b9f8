//! Upgrade: which id does a quoted `Idempotency-Key` have beside nodes of release 0.1.0?
//!
//! That release takes the quotes for a part of the key, and a retry must meet its first attempt
//! whichever release had it. So a request runs under the old id while such a node is heard.
//! For as long as a request of that time may be remembered, the other id is looked up first.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::RequestId;
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL};

/// A node that is silent for longer has missed several hellos, and serves nobody.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What this process has seen of release 0.1.0.
pub(crate) struct Upgrade {
    /// The process before this one may have run that release.
    started: Instant,
    heard: Mutex<Option<Instant>>,
}

impl Upgrade {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), heard: Mutex::default() }
    }

    /// A node of that release has answered a hello.
    pub(crate) fn heard(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// The id to run under, and the one to look up first.
    pub(crate) fn ids(&self, id: RequestId, verbatim: RequestId) -> (RequestId, Option<RequestId>) {
        let heard = *self.heard.lock();
        if heard.is_some_and(|at| at.elapsed() <= SILENCE_MAX) {
            return (verbatim, Some(id));
        }
        let since = heard.unwrap_or(self.started).elapsed();
        (id, (since <= CLIENT_ID_TTL + CLIENT_ID_SKEW).then_some(verbatim))
    }
}
