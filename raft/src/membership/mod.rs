//! How a node gets into a cluster, and keeps in touch with the other nodes.
//!
//! Empty nodes create a cluster by [`founding`], or enter a running one by `joining`. They find each
//! other with [`hello`] messages, which members keep exchanging as `gossip`.

pub mod founding;
pub(crate) mod gossip;
pub mod hello;
mod joining;
