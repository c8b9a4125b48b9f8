//! Tests of the `rdbctl` binary as a script sees it: arguments, help, exit codes and output.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test that panics has failed, which is what it is for"
)]

mod auth;
mod backup;
mod bench;
mod change;
mod cluster;
mod dev;
mod diagnostics;
mod grammar;
mod import;
mod placement;
mod process;
mod reference;
mod results;
mod rows;
mod servers;
mod sharding;
mod snapshot;
mod tools;
