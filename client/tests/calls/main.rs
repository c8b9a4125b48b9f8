//! Tests the client against the real server on loopback sockets, backed by an in-memory node.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test that panics has failed, which is what it is for"
)]

mod actions;
mod admin;
mod certificates;
#[path = "../../../server/tests/api/clock.rs"]
mod clock;
mod cluster;
mod coordination;
mod endpoints;
mod kv;
mod names;
mod networks;
mod retries;
mod status;
mod streams;
mod throttling;
