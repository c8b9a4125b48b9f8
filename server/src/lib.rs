//! A node's client APIs: listener, TLS, auth, `/command`, REST, gRPC, etcd, health and metrics.
//!
//! The crate serves any [`api::service::Service`]. It parses and validates requests, and
//! renders responses, but makes no decision about data.
//!
//! Each module imports only those before it, and a request passes them from the last to the first:
//!
//! 1. `clock`, [`options`] and `metrics` are the time, the settings and the counters. `backend` is
//!    the service as a trait object, and `scheduler` divides the CPU time among connections.
//!    `activity` keeps the recent load of each client, and the slow requests.
//! 2. `http` parses headers, queries and bodies, and builds responses. Every error becomes its
//!    `HttpError`, which says whether the request took effect. `framing` has gRPC's messages.
//! 3. `auth` identifies a principal, and knows its permissions and quotas.
//! 4. `state` is what all routes share, and `call` runs a call within the node's limits.
//! 5. `guard` authorizes each call of a request, and `request` is an HTTP request with its guard.
//! 6. The front ends validate requests: `command`, `rest`, `console`, `admin`, `grpc`, `compat` and
//!    `etcd`.
//! 7. `router` declares their routes on axum, each with its permission. Requests from the gateway
//!    arrive through [`relayed`], and take the same routes.
//! 8. `net` accepts connections, and handles TLS and timeouts.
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

mod activity;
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
mod scheduler;
mod state;

pub use activity::SLOW_REQUEST_TARGET;
pub use http::relayed;
pub use metrics::{counters, expiry};
pub use net::{serve, tls};
pub use options::{Options, Timeouts};
pub use serve::{Drained, Server};
pub use tls::Tls;
