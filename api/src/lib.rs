//! The types that all other crates share. This crate does no I/O, and knows neither openraft nor
//! LMDB.
//!
//! The source is grouped by subject, and every module is exported at the root:
//!
//! * The client contract: [`service`], [`auth`], [`limits`], [`json`] and [`wire`].
//! * The data model: [`collection`], [`row`], [`listing`], [`txn`], [`watch`] and [`query`].
//! * `log/`, the formats of the Raft log: [`payload`] is one entry, which holds [`command`]s or
//!   [`meta`] commands. Each of those has an [`outcome`]. [`replay`] has the rules of old entries.
//! * `admin/`, the administrative APIs: [`cluster`], [`status`], [`health`], [`snapshot`],
//!   [`backup`], [`schedule`], [`metrics`] and [`activity`].
//! * Basics: [`id`], [`shard`], [`majority`], [`size`] and [`version`].

mod admin;
pub mod auth;
pub mod collection;
#[cfg(test)]
mod fuzz;
pub mod id;
pub mod json;
pub mod limits;
pub mod listing;
mod log;
pub mod majority;
pub mod query;
pub mod quota;
pub mod row;
pub mod service;
pub mod shard;
pub mod size;
pub mod timeline;
pub mod version;
pub mod watch;
#[cfg(feature = "wire")]
pub mod wire;

pub use admin::{
    activity, advice, backup, cluster, health, metrics, schedule, snapshot, stall, status,
};
pub use log::{
    action, author, codec, command, encode, load, meta, moves, outcome, payload, replay, reshard,
    topology, txn,
};

pub use author::Author;
pub use command::{Command, Condition, Header, Operation, RequestClass};
pub use id::{
    ClusterId, CollectionId, ConfigVersion, Epoch, Fingerprint, GroupId, Incarnation, MoveId,
    NodeId, RequestId, RowKind, ShardId,
};
pub use meta::{Member, MetaCommand, MetaOperation};
pub use outcome::{ApplyError, CommandResult, CommandResults, Outcome, Verdict};
pub use payload::{Content, Payload};
pub use service::{Applied, Unavailable};
pub use shard::ShardSet;
