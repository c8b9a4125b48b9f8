//! Serves the gRPC API `rdb.v1`, which has binary keys and values, and request streams.
//!
//! It calls the same service as `/command`, within the same limits. tonic generates its traits and
//! servers from `api/proto/kv.proto`.
//!
//! * [`admission`] admits a call before its body is read, and [`inbox`] limits that body.
//! * [`call`] is the admitted call, which implements the traits in [`kv`], [`collections`],
//!   [`watch`] and [`leases`]. [`framed`] serves the three methods that bypass tonic's servers.
//! * [`methods`] validates and executes the requests of `Kv`, and [`txn`] converts transactions.
//! * [`stream`] runs many concurrent requests on one stream.
//! * [`fields`] converts the fields that several messages share, and [`status`] converts errors.
//! * [`standard`] serves health checks and reflection.

pub(crate) mod admission;
pub(crate) mod call;
mod collections;
mod fields;
pub(crate) mod framed;
mod inbox;
mod kv;
mod leases;
mod methods;
pub(crate) mod standard;
pub(crate) mod status;
mod stream;
mod txn;
mod watch;
