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

pub mod admin;
pub mod cli;
pub mod commands;
pub mod confirm;
mod connect;
mod dev;
pub mod error;
pub mod exit;
pub mod flags;
pub mod input;
mod output;
pub mod overview;
pub mod records;
pub mod rights;
pub mod run;
pub mod sharding;
mod signals;
pub mod size;
pub mod table;
mod value;

pub use crate::cli::Cli;
pub use error::CommandError;
pub use exit::Exit;
