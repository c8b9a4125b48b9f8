//! Accepts connections, and serves them until they time out or the node stops.
//!
//! [`serve`] accepts a connection if [`slots`] has one free. [`connection`] sets up [`tls`] and
//! runs HTTP on it, with the timeout that [`activity`] picks.

pub(crate) mod activity;
mod connection;
mod plain;
pub mod serve;
pub(crate) mod slots;
pub mod tls;
