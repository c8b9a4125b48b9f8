//! rdbctl: the command line client of a cluster.
//!
//! A thin wrapper around the `client` crate. A run passes these stages:
//!
//! * [`cli`] is the command line: verbs, flags, examples.
//! * [`input`] reads a value from stdin, [`consent`] asks before destruction.
//! * [`records`] reads and writes rows in files.
//! * [`run`] makes the calls; with [`mod@bench`] it makes many. `signals` ends them early.
//! * [`rows`], [`location`], [`status`], [`health`], [`wait`], [`snapshot`], [`overview`],
//!   [`sharding`], [`change`], [`rights`] and [`settings`] turn answers into text, with sheets
//!   ([`sheet`]) and sizes ([`size`]); [`failure`] turns errors into a message, a hint and a code
//!   of [`exit`].
//!
//! # Not here
//!
//! Retries, and whether a failed write took effect: the client library knows.
//! Colour: no answer has any.

pub mod bench;
pub mod change;
pub mod cli;
mod connect;
pub mod consent;
mod dev;
pub mod exit;
pub mod failure;
pub mod health;
pub mod input;
pub mod location;
pub mod manual;
mod output;
pub mod overview;
pub mod records;
pub mod rights;
pub mod rows;
pub mod run;
pub mod settings;
pub mod sharding;
pub mod sheet;
mod signals;
pub mod size;
pub mod snapshot;
pub mod status;
pub mod wait;

pub use crate::cli::Cli;
pub use exit::Exit;
pub use failure::CommandError;
