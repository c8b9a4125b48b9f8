//! The `rdb` program and its subcommands.
//!
//! This crate handles flags, files, signals and processes. The logic of a node is in the crates
//! `raft`, `control` and `server`.
//!
//! * [`cli`] parses the command line and runs the subcommand.
//! * [`config`] merges flags, environment variables, the configuration file and defaults into a
//!   [`Config`], and `preflight` checks that against the machine.
//! * [`node`] runs one node, and [`dev`] runs a whole cluster on the local machine.
//! * [`gateway`] forwards the proxy's requests, and retries them until a node responds.
//! * [`inspect`] shows the contents of a data directory.
//! * `restore` bootstraps a cluster from a backup, and `recover` from the surviving nodes.
//! * `pause` keeps a node from starting, so that those two can run in its container.
//! * `certs` issues certificates from an existing CA.
//! * `reload` polls the files that may change while a node or gateway runs.
//! * `signals` stops any subcommand on SIGTERM or SIGINT.
//! * [`exit`] lists the exit codes, which scripts rely on.

mod certs;
pub mod cli;
pub mod config;
pub mod dev;
pub mod exit;
pub mod gateway;
pub mod inspect;
mod log_queue;
pub mod node;
mod output;
mod ownership;
mod pause;
mod preflight;
pub mod rebuild;
mod recover;
mod reload;
mod restore;
mod runtime;
mod scratch;
mod signals;
mod systemd;
pub mod telemetry;

pub use config::Config;
pub use exit::Exit;
