//! Raft: the groups on a node, and what its nodes say to each other.
//!
//! openraft runs the algorithm; this crate gives it a network, a log and a state, and puts
//! clients' requests through it. Five folders are the conversations between nodes, each with
//! its sender, receiver and limits:
//!
//! * [`campaign`]: elections, failover, leadership transfer.
//! * [`replication`]: entries and heartbeats.
//! * [`snapshot`]: whole states: when they are taken, and how they travel.
//! * [`request`]: clients' writes and reads.
//! * `sharding`: which group owns a shard, and how shards get there.
//! * [`backup`]: the whole cluster as of one instant, out and in.
//!
//! Five carry them:
//!
//! * [`membership`]: who this node is, and the live view of the cluster.
//! * `placement`: which nodes hold a group, and how replicas get there.
//! * `auth`: what this node judges requests by, and how that changes.
//! * [`transport`]: authenticated connections, and which group a message is for.
//! * [`node`]: one process: its groups, its disk, its clock, its status.
//!
//! # Not here
//!
//! HTTP, files of configuration, signals: crate `server` and the binaries.

mod auth;
pub mod backup;
pub mod campaign;
pub mod membership;
pub mod node;
mod placement;
pub mod replication;
pub mod request;
mod sharding;
pub mod snapshot;
pub mod transport;

pub use node::claim::{Claim, StartError};
pub use node::storage::{SnapshotTrigger, StorageOptions};
pub use node::{Fatal, Node, Options, Timers, World};
pub use request::router::Router;
