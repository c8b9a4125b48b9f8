//! Accepts connections, and serves them until they time out or the node stops.
//!
//! [`serve`] accepts a connection if [`slots`] has one free. [`connection`] sets up [`tls`] and
//! runs HTTP on it, with the timeout that [`activity`] picks and the limits of [`streams`].
//! [`socket`] reports the traffic, [`upload`] whether a request waits for its body, and [`body`]
//! how far the peer has read each response. [`cutoff`] ends one whose credentials were revoked.

pub(crate) mod activity;
mod body;
mod connection;
mod cutoff;
mod plain;
pub mod serve;
pub(crate) mod slots;
mod socket;
mod streams;
pub mod tls;
mod upload;
