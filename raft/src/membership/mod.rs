//! Membership: which nodes and groups are there, and who is this node?
//!
//! [`view`] is the cluster as it is; [`founding`] makes one of empty nodes; [`reconciler`]
//! brings each group to what the meta group decided. [`registry`] keeps this directory's
//! [`identity`] and [`generations`].

pub mod founding;
pub mod generations;
pub mod identity;
pub mod reconciler;
pub mod registry;
pub mod view;
