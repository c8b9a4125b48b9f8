//! What the server measures. `admin/metrics` exposes it, together with the node's metrics.
//!
//! * [`requests`] counts and times the requests of each API.
//! * [`counters`] counts events on connections, and [`expiry`] tracks certificates.

pub mod counters;
pub mod expiry;
pub(crate) mod requests;
