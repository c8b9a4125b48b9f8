//! A node's client APIs: listener, TLS, HTTP, auth, `/command`, REST, gRPC, health and metrics.
//!
//! The crate is generic over [`api::service::Service`]. It parses and validates requests, and
//! renders responses, but makes no decision about data.
//!
//! A request passes [`serve`] (accept), `connection` (TLS, HTTP, timeouts) and `dispatch`, which
//! finds its `route` and has `auth` identify the principal. A front end validates the request, and
//! `call` passes it to the service through its `auth::Guard`. Requests from the gateway arrive
//! through [`relayed`] and take the same routes. Every error becomes an `HttpError`, which says
//! whether the request took effect. [`options`] has the settings.
//!
//! Leadership, sharding and durability are implemented in `raft` and `control`. Flags and
//! configuration files are read in `cmd`.
//!
//! # Invariants
//!
//! * H1: a request that the server rejects never reaches the service.
//! * H2: a call to the service that may change something runs to completion once it has begun,
//!   even if its client disconnects.
//! * H3: every failed `/command` says in `Rdb-Applied` whether it took effect.
//! * H4: an error for a request that another node may have executed reports `unknown`.
//! * H5: bytes of one request are never taken for another request, however it is framed.
//! * H6: request ids, client identities and retry marks in the proxy's headers are accepted from
//!   the proxy only.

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
