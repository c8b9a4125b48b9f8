//! rdb: what an operator runs.
//!
//! One binary with a few verbs. The work of a node is in the crates `raft` and
//! `server`; here is what surrounds it:
//!
//! * [`cli`] reads the command line and picks the verb.
//! * [`config`] merges flags, environment, file and defaults into the one
//!   [`Config`] that the program uses.
//! * [`node`] runs one node; [`dev`] runs several on this machine.
//! * [`gateway`] keeps requests of the proxy until some node has answered them.
//! * [`inspect`] shows what is in a data directory.
//! * `restore` founds a cluster from a backup, and `recover` from the nodes that survive.
//! * `reload` polls the files that may change while a node or gateway runs.
//! * `signals` stops any verb on SIGTERM or SIGINT.
//! * [`exit`] is the promise to scripts: which code means what.
//!
//! # Not here
//!
//! What a node does. This crate knows flags, files, signals and processes.

pub mod cli;
pub mod config;
pub mod dev;
pub mod exit;
pub mod gateway;
pub mod inspect;
pub mod node;
mod output;
pub mod rebuild;
mod recover;
mod reload;
mod restore;
mod runtime;
mod signals;
pub mod telemetry;

pub use config::Config;
pub use exit::Exit;
