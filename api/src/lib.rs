//! The types that all other crates share. This crate does no I/O, and knows neither openraft nor
//! LMDB.
//!
//! The source is grouped by subject, and every module is exported at the root:
//!
//! * The client contract: [`service`], [`rights`], [`limits`] and [`wire`].
//! * `log/`, the formats of the Raft log: [`payload`] is one entry, which holds [`command`]s or
//!   [`meta`] commands. Each of those has an [`outcome`].
//! * `admin/`, the administrative APIs: [`cluster`], [`status`], [`snapshot`] and [`backup`].
//! * `runtime/`, process utilities such as [`meter`], [`budget`] and [`exit`].
//! * Basics: [`id`], [`shard`], [`majority`] and [`version`].

mod admin;
#[cfg(test)]
mod fuzz;
pub mod id;
pub mod limits;
mod log;
pub mod majority;
pub mod refusal;
pub mod rights;
mod runtime;
pub mod service;
pub mod shard;
pub mod wire;

pub use admin::{backup, cluster, snapshot, status};
pub use log::{codec, command, meta, moves, outcome, payload, reshard, topology};
pub use runtime::{budget, exit, figures, meter, terminal, throttle};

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
