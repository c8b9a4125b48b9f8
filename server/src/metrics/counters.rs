//! Counts events on connections and calls, for metrics.
//!
//! The counters never decrease.

use runtime::meter::Counter;

/// The events since the server was created.
#[derive(Debug, Default)]
pub struct Counters {
    /// Connections accepted.
    pub accepted: Counter,
    /// Connections closed at once because of the total limit.
    pub refused_full: Counter,
    /// Connections closed at once because of the limit per peer.
    pub refused_peer: Counter,
    /// Errors from `accept`, such as running out of file descriptors.
    pub accept_errors: Counter,
    /// TLS handshakes that failed or took too long.
    pub handshakes_failed: Counter,
    /// Connections aborted because their peer was too slow.
    pub cut_slow: Counter,
    /// Connections aborted because draining took too long.
    pub cut_drain: Counter,
    /// Requests that reached the service.
    pub requests: Counter,
    /// Requests rejected because of the limit on concurrent requests.
    pub requests_busy: Counter,
    /// Changes that watches delivered.
    pub watch_events: Counter,
    /// Calls to the service that panicked. Each one is a bug.
    pub panics: Counter,
}
