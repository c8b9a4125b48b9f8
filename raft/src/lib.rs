//! Runs Raft groups, and all traffic between nodes.
//!
//! openraft implements the algorithm. This crate gives it a network, a log and a state machine, and
//! routes clients' requests through it. The process that holds the replicas is in the crate `node`.
//!
//! Each module imports only those in the layers before it:
//!
//! 1. [`consensus`] binds openraft's types, [`host`] is the machine's clock and disk, and
//!    [`transport`] has the authenticated connections to other nodes.
//! 2. [`identity`] records which node and cluster a data directory belongs to.
//! 3. [`group`] is one group's replica, and this node's view of all groups and nodes.
//! 4. [`campaign`], [`replication`], [`snapshot`], [`request`] and [`comparison`] are the protocols
//!    between nodes, each with its sender, its receiver and its limits.
//! 5. [`start`] connects all of these to a running replica.

pub mod campaign;
pub mod comparison;
pub mod consensus;
#[cfg(test)]
mod fuzz;
pub mod group;
pub mod host;
pub mod identity;
pub mod replication;
pub mod request;
pub mod snapshot;
pub mod start;
pub mod transport;

pub use consensus::Timers;
pub use host::storage::{OnDiskFloor, SnapshotTrigger, StorageOptions};
pub use request::router::{Router, Target};
