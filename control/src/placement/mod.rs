//! Placement: which nodes hold a group, and how do replicas get there?
//!
//! The meta group keeps the [`Topology`](api::topology::Topology). Three loops act on it. Each
//! looks at replicated state, takes the one step that is missing, and looks again, so whoever
//! takes over after a crash goes on from there.
//!
//! * `planner`, on the meta group's leader, says where replicas shall be, by the rules of
//!   `policy` and the nodes' `health`.
//! * `driver`, on each group's leader, changes the group's membership to that.
//! * `replica`, on every node, opens, closes and deletes that node's replicas.
//!
//! `leaders` spreads the leaders over the machines.
//! `admin` are what operators ask for, and `overview` is what they see.

pub(crate) mod admin;
pub(crate) mod controller;
pub(crate) mod driver;
pub(crate) mod health;
pub(crate) mod leaders;
pub(crate) mod overview;
pub(crate) mod planner;
pub(crate) mod policy;
pub(crate) mod replica;
#[cfg(test)]
mod tests;
