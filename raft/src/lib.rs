//! Raft: the groups on a node, and what its nodes say to each other.
//!
//! openraft runs the algorithm; this crate gives it a network, a log and a
//! state, and puts clients' requests through it. Four modules are named after
//! the four conversations between nodes; each holds the sender, the receiver
//! and the limits of its own:
//!
//! * [`campaign`]: votes, pre-votes, whether a leader still is one, leadership transfer.
//! * [`replication`]: entries. [`heartbeat`]: that there is a leader.
//! * [`snapshot`]: whole states, to members behind the log.
//! * [`request`]: clients' writes and reads; batching, read rounds, one hop to
//!   the leader.
//!
//! Around them:
//!
//! * [`node`] is one process; [`founding`] how processes become a cluster;
//!   [`claim`] a directory that it may use, [`identity`] whose that is, [`generations`]
//!   whether it is the newest copy; [`registry`] has both.
//! * [`opening`] makes groups of files; [`group`] is one group's copy here,
//!   [`group_time`] what it knows of the time; [`handle`] its openraft instance;
//!   [`network`] openraft's way out, [`exchange`] a stream of questions.
//! * [`reconciler`] brings a group to what the meta group decided;
//!   [`housekeeping`] takes snapshots, those that were [`asked`] for first;
//!   [`space`] watches the disk, [`disks`] knows those of the others, [`maps`] the room in
//!   log and states, [`sizes`] measures what they hold;
//!   [`scrubber`] reads all of that again, in case it changed.
//! * [`transport`] is authenticated connections, [`peers`] the members behind
//!   them, [`door`] where they come in, [`switchboard`] which group they mean.
//! * [`rebuild`] brings back a lost state from a peer.
//! * `handover` lets others lead before a node goes or while its disk is nearly full,
//!   `failover` has them lead after one died.
//! * [`clock`] is time and dice, [`runtime`] openraft's dice, [`storage`] the disk;
//!   [`status`] what a node knows; [`figures`] what
//!   it measures.
//!
//! # Not here
//!
//! HTTP, files of configuration, signals: crate `server` and the binaries.

pub mod campaign;
pub mod membership;
pub mod node;
pub mod replication;
pub mod request;
pub mod snapshot;
pub mod transport;

pub use node::claim::{Claim, StartError};
pub use node::storage::{SnapshotTrigger, StorageOptions};
pub use node::{Fatal, Node, Options, Timers, World};
pub use request::router::Router;
