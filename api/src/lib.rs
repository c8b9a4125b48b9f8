//! The vocabulary every other crate shares. No I/O, no openraft, no LMDB.
//!
//! * [`id`]: names of things, each its own type so that a swap does not compile.
//! * [`exit`]: the exit codes of the programs.
//! * [`figures`]: what a node measures of itself, as values without names.
//! * [`limits`]: every bound of the system, in one place, with its reason.
//! * [`budget`]: the memory that bodies of requests and answers may take.
//! * [`cluster`]: what an operator sees of nodes, groups and shards, and may ask for.
//! * [`command`]: what can be replicated in a data group, and its log form.
//! * [`majority`]: when enough nodes agree.
//! * [`meta`]: what can be replicated in the meta group, and its log form.
//! * [`meter`]: counters and distributions, counted where things happen.
//! * [`moves`]: the entries that carry shards from one data group's log to another's.
//! * [`payload`]: one log entry's content: a batch of commands or a system step.
//! * [`outcome`]: what the state machine answers. A replicated value, never an error.
//! * [`refusal`]: why a node will not serve a call now, and whether it was applied.
//! * [`reshard`]: what the meta group decides about groups and moves.
//! * [`rights`]: roles, tokens and certificates: who may do what.
//! * [`service`]: what a node does for its doors: requests, answers, failures.
//! * [`backup`]: what a backup says of its cluster, and the steps of a restore.
//! * [`shard`]: which shard a key is in.
//! * [`snapshot`]: what a node answers when it is asked to take snapshots.
//! * [`status`]: what a node knows of the cluster, as `/v1/status` shows it.
//! * [`terminal`]: escapes text that would control a terminal.
//! * [`throttle`]: one log line a second, however often something happens.
//! * [`topology`]: the nodes, where each group's replicas are, and how that may change.
//! * [`wire`]: generated peer messages and the only conversions to and from them.
//!
//! # Invariants
//!
//! * A1: a log form decodes to exactly what was encoded, or not at all. An
//!   unknown version or tag is an error, never skipped.

pub mod backup;
pub mod budget;
pub mod cluster;
pub mod codec;
pub mod command;
pub mod exit;
pub mod figures;
pub mod id;
pub mod limits;
pub mod majority;
pub mod meta;
pub mod meter;
pub mod moves;
pub mod outcome;
pub mod payload;
pub mod refusal;
pub mod reshard;
pub mod rights;
pub mod service;
pub mod shard;
pub mod snapshot;
pub mod status;
pub mod terminal;
pub mod throttle;
pub mod topology;
pub mod wire;

#[cfg(test)]
mod hostile;

pub use command::{Command, Condition, Header, Operation, RequestClass};
pub use id::{
    ClusterId, CollectionId, ConfigVersion, Epoch, Fingerprint, GroupId, Incarnation, MoveId,
    NodeId, RequestId, ShardId,
};
pub use meta::{Member, MetaCommand, MetaOperation};
pub use outcome::{Answer, Answers, Outcome, Rejection, Verdict};
pub use payload::{Content, Payload};
pub use refusal::{Applied, Refusal};
pub use shard::ShardSet;
