//! A node's client doors: sockets, TLS, HTTP, rights, `/command`, REST, gRPC, health, metrics.
//!
//! Everything here is generic over [`api::service::Service`]: a door turns
//! bytes into checked requests and answers back into bytes, and decides nothing
//! about data.
//!
//! A request passes [`serve`] (accept), `connection` (TLS, HTTP, timeouts) and `dispatch`, which
//! finds its `route` and has `auth` say who asks. `command`, `rest`, `grpc`, `cluster`, `backups`,
//! `ravel` or `dkv` validates it, and `call` hands it to the service through its `auth::Guard`.
//! Requests from the gateway arrive through [`relayed`] and take the same routes. Every failure
//! becomes a `Refused`, which says whether the request took effect. [`options`] has the settings.
//!
//! # Invariants
//!
//! * H1: a request that the door refuses never reaches the service.
//! * H2: a call of the service that may change something, once begun, runs to its end
//!   whether or not its client still waits.
//! * H3: every failed `/command` says in `Rdb-Applied` whether it took effect.
//! * H4: a refusal of what another node may have carried out is `unknown`.
//! * H5: bytes of one request are never taken for another one, however it is framed.
//! * H6: the proxy's names for requests and clients, and its word that it repeats a request,
//!   count from nobody else.
//!
//! # Not here
//!
//! Which node leads, where a key lives, how a write is made durable: `raft`'s.
//! Which files and flags there are: `cmd`'s.

pub mod counters;
pub mod expiry;
pub mod options;
pub mod relayed;
pub mod serve;
pub mod tls;

mod activity;
mod admission;
mod auth;
mod backups;
mod body;
mod bounds;
mod call;
mod clock;
mod cluster;
mod command;
mod connection;
mod dispatch;
mod dkv;
mod door;
mod form;
mod grpc;
mod header;
mod health;
mod introspect;
mod metrics;
mod origin;
mod plain;
mod proxy;
mod query;
mod ravel;
mod refused;
mod reply;
mod rest;
mod route;
mod snapshots;

pub use options::{Options, Timeouts};
pub use serve::{Drained, Server};
pub use tls::Tls;
