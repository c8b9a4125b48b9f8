//! Bench: the load that `rdbctl bench` puts on a cluster, and its limits.
//!
//! The crate `load` schedules and times the calls. [`rows`] sends them to the cluster, and
//! [`report`] formats the results.

/// The longest run.
pub const SECONDS_MAX: i64 = 300;

/// Clients at most; more would measure this program, not the cluster.
pub const CLIENTS_MAX: i64 = 1_000;

/// Keys at most; the rows of them all have to be dropped again.
pub const KEYS_MAX: i64 = 1_000_000;

/// Collections at most; each has to be dropped again.
pub const COLLECTIONS_MAX: i64 = 16;

/// Calls per second at most that can be asked for.
pub const RATE_MAX: i64 = 1_000_000;
