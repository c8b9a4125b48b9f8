//! What the server measures. `admin/metrics` exposes it, together with the node's metrics.
//!
//! * [`requests`] counts and times the requests of each API, and [`store`] those of an etcd store.
//! * [`counters`] counts events on connections, and [`expiry`] tracks certificates.
//! * [`plaintext`] tracks the listeners without TLS.

pub mod counters;
pub mod expiry;
pub(crate) mod plaintext;
pub(crate) mod requests;
pub(crate) mod store;
