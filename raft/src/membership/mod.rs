//! Membership: which nodes and groups are there, and who is this node?
//!
//! [`view`] is the cluster as it is. Empty nodes make one by [`founding`], or get into one by
//! `joining`. Nodes find each other by [`hello`], which members repeat as `gossip`.
//! [`reconciler`] brings each group's state to what the meta group decided. [`registry`] keeps
//! this directory's [`identity`] and [`generations`].

pub mod founding;
pub mod generations;
pub(crate) mod gossip;
pub mod hello;
pub mod identity;
mod joining;
pub mod reconciler;
pub mod registry;
pub mod view;
