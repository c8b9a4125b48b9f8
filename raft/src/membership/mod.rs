//! Membership: which nodes and groups are there, and who is this node?

pub mod founding;
pub mod generations;
pub mod identity;
pub mod reconciler;
pub mod registry;
