//! Brings a node into a cluster, and tracks the other members.
//!
//! Empty nodes create a cluster by [`bootstrap`], or enter a running one by `joining`. They find
//! each other with [`hello`] messages, which members keep exchanging as `gossip`.

pub mod bootstrap;
mod clones;
pub(crate) mod gossip;
pub mod hello;
mod joining;
pub mod probe;
mod removal;
