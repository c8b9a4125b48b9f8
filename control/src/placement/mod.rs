//! Chooses the nodes that hold each group, and moves replicas to them.
//!
//! The meta group stores the [`Topology`](api::topology::Topology), and three control loops act on
//! it. Each reads replicated state and takes the one step that is missing, so after a crash another
//! node can continue from there.
//!
//! * `planner` runs on the meta group's leader. It decides where replicas belong, from the rules in
//!   `policy`, the nodes' `health`, and their `layout` in zones and machines.
//! * `driver` runs on each group's leader. It changes the group's membership to match.
//! * `replica` runs on every node. It opens, closes and deletes that node's replicas.
//!
//! `leaders` spreads the leaders over the machines, and `controller` records in the topology
//! whether this node is a controller. `admin` executes admin operations, and `overview` reports the
//! cluster's state to operators. `joining` keeps a new node unready until it has its replicas.

pub(crate) mod admin;
pub(crate) mod controller;
pub(crate) mod driver;
pub(crate) mod health;
pub(crate) mod joining;
mod layout;
pub(crate) mod leaders;
pub(crate) mod overview;
pub(crate) mod planner;
pub(crate) mod policy;
pub(crate) mod replica;
#[cfg(test)]
mod tests;
