//! Tests the server on real sockets, with an in-memory node behind it.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test that panics has failed, which is what it is for"
)]

mod activity;
mod auth;
mod backups;
mod before_auth;
mod clock;
mod cluster;
mod command;
mod console;
mod coordination;
mod coordination_auth;
mod cors;
mod draining;
mod early;
mod elections;
mod errors;
mod etcd;
mod etcd_protocol;
mod frames;
mod grpc;
mod grpc_frames;
mod harness;
mod health;
mod http2;
mod isolation;
mod lists;
mod malformed;
mod memory;
mod metrics;
mod proxy;
mod reports;
mod rest;
mod routing;
mod snapshots;
mod sockets;
mod stalls;
mod standard;
mod streams;
mod tls;
mod watch;
