//! Resolves host names, and connects to the first address that works.
//!
//! A [`Host`] keeps the addresses of its last successful lookup, so a slow or dead name server
//! delays a connection only briefly. [`Host::connect`] tries them in parallel, a moment apart
//! (RFC 8305), so an address that drops packets does too.

mod connect;
mod host;
mod hosts;
mod keep_alive;
mod race;
#[cfg(test)]
mod tests;
pub mod tls;

pub use connect::{AGE_MAX, Failure, Stage, connect_to};
pub use host::Host;
pub use hosts::Hosts;
pub use keep_alive::{UNACKNOWLEDGED_MAX, keep_alive};
pub use race::{STAGGER, race};
