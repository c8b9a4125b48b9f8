//! Tests the server on real sockets, with an in-memory node behind it.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test that panics has failed, which is what it is for"
)]

mod cluster;
mod cors;
mod dialect;
mod draining;
mod early;
mod failures;
mod frames;
mod grpc;
mod harness;
mod health;
mod hostile;
mod http2;
mod metrics;
mod proxy;
mod rest;
mod rights;
mod snapshots;
mod sockets;
mod standard;
mod tls;
