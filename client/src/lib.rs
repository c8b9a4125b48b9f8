//! An async client for rdb, a strongly consistent, sharded key-value store.
//!
//! Build a [`Client`] once, and clone it for each task that needs one. Calls must run on a tokio
//! runtime.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let ca = std::fs::read("ca.crt")?;
//! let client = client::Client::builder()
//!     .endpoints(["https://localhost:8443", "https://localhost:8444"])
//!     .ca_pem(&ca)
//!     .build()?;
//! let users = client.kv("users");
//! users.put("alice", "1").await?;
//! let row = users.get("alice").await?;
//! assert!(row.is_some_and(|row| row.value == "1"));
//! # Ok(())
//! # }
//! ```
//!
//! # Overview
//!
//! * [`kv`] reads, writes and scans rows of any bytes, with conditions, TTLs and leases. Start
//!   there. The crate's `examples` folder has complete programs.
//! * [`stream::Stream`] sends thousands of calls a second over one gRPC connection.
//! * [`watch`] streams changes, and [`Client::find`] searches by value.
//! * [`txn`], [`lease`] and [`lock`] coordinate clients through an ordered collection, which
//!   [`collections`] creates.
//! * [`cluster`] inspects and changes nodes, groups and shards. [`auth`] manages roles, tokens and
//!   certificates.
//! * [`bulk`] takes backups. [`load`] fills a collection with the revisions and leases of another
//!   store.
//! * [`status`], [`health`] and [`snapshots`] query every endpoint separately.
//! * [`diagnostics`] reads metrics and reports on the cluster's load, and changes what nodes log.
//!
//! Any node serves any key, so the client does not need to know where a row is stored. It does
//! learn which node leads a row's group and then prefers that node ([`leaders`]). This saves one
//! hop and never changes a result.
//!
//! # Features
//!
//! Both features are on by default. Everything else works without them, and builds faster.
//!
//! * `grpc` provides the module [`stream`].
//! * `passwords` provides [`auth::Password::hash`].
//!
//! # Errors and retries
//!
//! If an attempt fails for a temporary reason, such as an election or a lost connection, the client
//! tries again at the next endpoint or address. It stops when the call's
//! [timeout](Builder::timeout) expires or a limit of the [`retry`] policy is reached. These retries
//! are safe for every write, because the cluster recognizes the attempts of one call and applies
//! them at most once.
//!
//! If the call still fails, the [`Error`] says whether you can repeat it:
//!
//! | error | took effect | what to do |
//! |---|---|---|
//! | [`Error::Conflict`] | no | decide again, based on the row in the error |
//! | [`Error::Rejected`] | no | fix the cause; repeating the call does not help |
//! | [`Error::NotApplied`] | no | repeat the call later |
//! | [`Error::Unknown`] | maybe | see below |
//! | [`Error::Garbled`] | maybe | check the endpoint, and any proxy in front of it |
//!
//! A read can always be repeated. A repeated write is a new request, so after an unknown outcome it
//! may be applied a second time. To avoid that, send the write through
//! [`Client::with_idempotency_key`] from the start, and repeat it with the same key.
//!
//! Dropping the future of a call stops its retries, but a write that was already sent may still
//! take effect.
//!
//! # Consistency
//!
//! Reads are linearizable: a read sees every write that was acknowledged before the read began.
//! Scans are linearizable per shard, so two shards may be read at different instants.
//! [`Client::stale`] gives up this guarantee for reads that need no majority.
//!
//! # Invariants
//!
//! * E1: all attempts of one call carry the same `Idempotency-Key` or sequence number, which is
//!   chosen before the first attempt. A call therefore takes effect at most once.
//! * E2: a write that fails after one of its attempts got no response is never reported as not
//!   applied.

mod attempt;
pub mod auth;
mod builder;
pub mod bulk;
mod calls;
pub mod cluster;
pub mod collections;
pub mod diagnostics;
mod endpoint;
mod entry;
mod error;
mod etcd;
mod execute;
mod feed;
#[cfg(test)]
mod fuzz;
mod handle;
pub mod health;
mod keys;
pub mod kv;
pub mod leaders;
pub mod lease;
mod limits;
pub mod load;
mod locate;
pub mod lock;
mod manage;
mod request;
mod response;
pub mod retry;
mod row;
mod settings;
mod shared;
pub mod snapshots;
pub mod status;
#[cfg(feature = "grpc")]
pub mod stream;
mod timeline;
mod trace;
pub mod txn;
pub mod watch;

pub use api::row::LeaseId;
pub use builder::{BuildError, Builder};
pub use bytes::Bytes;
pub use calls::{Expected, Range};
pub use entry::{Count, Entry, Listing};
pub use error::Error;
pub use handle::Client;
pub use keys::Keys;
pub use kv::Kv;
pub use limits::Limits;
pub use locate::{Held, Located};
pub use response::{Page, Written};
pub use row::Row;
pub use trace::Step;
