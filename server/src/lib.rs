//! A node's client APIs: listener, TLS, auth, `/command`, REST, gRPC, etcd, health and metrics.
//!
//! The crate serves any [`api::service::Service`]. It parses and validates requests, and
//! renders responses, but makes no decision about data.
//!
//! A request passes these modules:
//!
//! 1. `net` accepts the connection, and handles TLS and timeouts.
//! 2. `http` finds the route, and has `auth` identify the principal. Requests from the gateway
//!    arrive through [`relayed`], and take the same routes.
//! 3. A front end validates the request: `command`, `rest`, `grpc`, `etcd`, `admin`, or one in
//!    `compat`. `console` serves the files of the web console.
//! 4. `call` runs it against the service, through the request's `auth::Guard`.
//!
//! Every error becomes an `HttpError`, which says whether the request took effect. [`options`] has
//! the settings, and `state` what all routes share.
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

pub mod options;

mod admin;
mod auth;
mod backend;
mod call;
mod clock;
mod command;
mod compat;
mod console;
mod etcd;
mod framing;
mod grpc;
mod guard;
mod http;
mod metrics;
mod net;
mod request;
mod rest;
mod router;
mod state;

pub use http::relayed;
pub use metrics::{counters, expiry};
pub use net::{serve, tls};
pub use options::{Options, Timeouts};
pub use serve::{Drained, Server};
pub use tls::Tls;
