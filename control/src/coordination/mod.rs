//! Serves the requests that build on collections with settings: transactions, leases and locks.
//!
//! The state machine decides everything that must be atomic. These modules turn a request into
//! commands and queries for the router, and their outcomes into a response.

mod collections;
pub(crate) mod count;
mod elections;
mod leases;
pub(crate) mod local_store;
mod locks;
mod observe;
pub(crate) mod renewals;
pub(crate) mod transaction;

use tokio::time::Instant;

use api::service::{Call, RequestError};
use api::{GroupId, Unavailable};

/// The calls that serve one request, which share its deadline.
pub(crate) struct Steps {
    call: Call,
    started: Instant,
}

impl Steps {
    pub(crate) fn new(call: Call) -> Self {
        Self { call, started: Instant::now() }
    }

    /// The call for the request's one write, which runs under the request's own id.
    pub(crate) fn write(&self) -> Call {
        Call { timeout: self.read().timeout, ..self.call.clone() }
    }

    /// The call for one of several writes. Its id follows from the request's id and `step`, so a
    /// retry of the request repeats none of them.
    fn write_step(&self, step: &str) -> Call {
        Call { request_id: self.call.request_id.map(|id| id.for_step(step)), ..self.write() }
    }

    /// The error of a request that fails after one of its writes.
    fn unknown(&self) -> RequestError {
        Unavailable::Unknown { group: GroupId::META, waited: self.elapsed() }.into()
    }

    /// The time since the request began.
    pub(crate) fn elapsed(&self) -> std::time::Duration {
        self.started.elapsed()
    }

    /// The call for a read.
    pub(crate) fn read(&self) -> Call {
        self.call.read_within(self.call.timeout.saturating_sub(self.started.elapsed()))
    }
}
