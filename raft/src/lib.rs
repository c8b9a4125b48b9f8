//! Runs a node's Raft groups, and all traffic between nodes.
//!
//! openraft implements the algorithm. This crate gives it a network, a log and a state machine, and
//! routes clients' requests through it. What the cluster should look like is decided above it, in
//! the `control` crate.
//!
//! Each module imports only those in the layers before it:
//!
//! 1. [`consensus`] binds openraft's types, [`host`] is the machine's clock and disk, and
//!    [`transport`] has the authenticated connections to other nodes.
//! 2. [`identity`] records which node and cluster a data directory belongs to.
//! 3. [`group`] is one group's replica, and this node's view of all groups and nodes.
//! 4. [`node`] is the state that all tasks of one process share. [`progress`] measures whether its
//!    work advances, and decides when it steps aside.
//! 5. [`campaign`], [`replication`], [`snapshot`], [`request`] and `comparison` are the protocols
//!    between nodes, each with its sender, its receiver and its limits.
//! 6. [`membership`] bootstraps or joins a cluster, and exchanges hellos with its nodes. [`repair`]
//!    replaces damaged and diverged data.
//! 7. [`supervisor`] starts and stops all of these.

pub mod campaign;
mod comparison;
pub mod consensus;
#[cfg(test)]
mod fuzz;
pub mod group;
pub mod host;
pub mod identity;
pub mod membership;
pub mod node;
pub mod progress;
pub mod repair;
pub mod replication;
pub mod request;
pub mod snapshot;
pub mod supervisor;
pub mod transport;

pub use consensus::Timers;
pub use host::storage::{OnDiskFloor, SnapshotTrigger, StorageOptions};
pub use node::Node;
pub use node::claim::{Claim, StartError};
pub use node::options::{Fatal, Options, World};
pub use request::router::{Router, Target};
