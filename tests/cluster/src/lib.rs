//! Tests: does the whole of it keep its promises while processes die?
//!
//! Five real processes of the real binary, started by `rdb dev`, asked over
//! HTTPS. The tests in `tests/` name a fault and what is expected of it; this
//! library is what they share:
//!
//! * [`Cluster`] owns the processes and the directory; [`Node`] is one of them,
//!   which can be killed, paused, wiped and started again. Nodes can be added, drained and
//!   removed. With `RDB_TEST_REPLICAS=3`, a group lives on three of the five, unless
//!   a test's [`Options`] say otherwise.
//! * [`Compose`](compose::Compose) owns the same cluster in containers behind its proxy.
//! * [`Proxy`](proxy::Proxy) is the shipped proxy in front of the processes, or of an
//!   [`Upstream`](upstream::Upstream) that writes down what reaches a node, which
//!   [`stand_in`] serves like one.
//! * [`Client`] asks one node; [`Command`] is what it asks, [`Answer`] what it
//!   gets. [`raw`] speaks to a node without any manners, [`frames`] and [`hello`] with
//!   bytes that no library sends; [`desync`] reads a corpus of such requests.
//! * [`Authority`](authority::Authority) makes certificates, good and bad.
//! * [`Ledger`] remembers what was acknowledged and judges what is found.
//! * [`scrape`] reads a node's metrics; [`prometheus`] is the real one, to read
//!   them as well.
//! * [`released`] is an earlier release's `rdb`; [`replicas`] tells whether nodes hold the same.
//! * [`damage`] changes bits of a node's files.
//! * [`disk`] and [`halt`] notice when the machine itself stands still; [`connections`]
//!   reads what its kernel knows of one.
//! * [`program`] is how a program among these ends: with all that it started.
//! * [`legacy`] runs the command lines of the manuals of dkv and Ravel.
//! * [`readme`] runs what the README tells its readers to paste, [`shell`] any other line.
//! * [`stock`] are callers with somebody else's gRPC library.
//! * [`workload`] keeps a cluster busy and fills a ledger; [`bulk`] loads rows.
//!
//! # Limits
//!
//! Two clusters run at once on one machine, or one that must not be disturbed:
//! see [`slot`]. Every wait has an end. Whatever a test started is gone when
//! its [`Cluster`] is dropped; if the test failed, the directory stays and its
//! path is printed.
//!
//! # Not here
//!
//! Faults that need a simulated network or disk.

#![allow(clippy::print_stderr, reason = "what a test found belongs beside its result")]

pub mod answer;
pub mod authority;
pub mod binary;
pub mod bulk;
pub mod client;
pub mod cluster;
pub mod command;
pub mod compose;
pub mod connections;
pub mod damage;
pub mod deadline;
pub mod desync;
pub mod dialect;
pub mod disk;
pub mod frames;
pub mod halt;
pub mod hello;
pub mod ledger;
pub mod legacy;
pub mod marker;
pub mod node;
pub mod process;
pub mod program;
pub mod prometheus;
pub mod proxy;
pub mod raw;
pub mod readme;
pub mod released;
pub mod replicas;
pub mod scrape;
pub mod shell;
pub mod slot;
pub mod stand_in;
pub mod stock;
pub mod upstream;
pub mod workload;

pub use answer::{Answer, Effect, NoAnswer, Reply};
pub use client::{Client, Protocol, Shown};
pub use cluster::{Cluster, Options};
pub use command::Command;
pub use ledger::Ledger;
pub use node::Node;

/// Nodes of a cluster, unless its [`Options`] say otherwise.
pub const NODES: usize = 5;
