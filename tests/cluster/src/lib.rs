//! The harness for end-to-end tests, which run real clusters and inject faults.
//!
//! By default, `rdb dev` starts five processes of the real binary, and tests send requests over
//! HTTPS. Each test in `tests/` injects a fault and checks the result. They share these parts:
//!
//! * [`Cluster`] owns the processes and the directory; [`Node`] is one of them,
//!   which can be killed, paused, wiped and started again. Nodes can be added, drained and
//!   removed. With `RDB_TEST_REPLICAS=3`, a group lives on three of the five, unless
//!   a test's [`Options`] say otherwise.
//! * [`Compose`](compose::Compose) owns the same cluster in containers behind its proxy.
//! * [`Proxy`](proxy::Proxy) is the shipped proxy in front of the processes, or of an
//!   [`Upstream`](upstream::Upstream) that records what reaches a node, which
//!   [`mock_node`] serves like one.
//! * [`Client`] sends a [`Command`] to one node and returns a [`Response`]. [`raw`], [`frames`] and
//!   [`hello`] send bytes that no library would; [`desync`] reads a corpus of such requests.
//! * [`TestCa`](ca::TestCa) makes certificates, good and bad.
//! * [`WriteLog`] records acknowledged writes and checks the data against them.
//! * [`scrape`] reads a node's metrics; [`prometheus`] runs a real Prometheus on them.
//! * [`released`] provides an earlier release's `rdb`; [`replicas`] compares the nodes' data.
//! * [`etcd`] runs a real etcd, `etcdctl` and kube-apiserver; [`go`] builds Go programs.
//! * [`tools`] finds third-party programs.
//! * [`damage`] changes bits of a node's files.
//! * [`disk`] and [`halt`] detect stalls of the machine; [`connections`] reads TCP state from the
//!   kernel.
//! * [`clock`] measures durations without those stalls.
//! * [`program`] runs a test program, and cleans up when it is interrupted.
//! * [`legacy`] runs the command lines of the manuals of dkv and Ravel.
//! * [`readme`] runs what the README tells its readers to paste, [`shell`] any other line.
//! * [`stock`] runs callers that use a third-party gRPC library.
//! * [`workload`] keeps a cluster busy and fills a write log; [`bulk`] loads rows.
//!
//! # Limits
//!
//! [`slot`] limits how many clusters run at once on one machine. Every wait has a timeout. Dropping
//! a [`Cluster`] kills everything that the test started. If the test failed, the directory is kept
//! and its path is printed.
//!
//! # Not here
//!
//! Faults that need a simulated network or disk.

#![allow(clippy::print_stderr, reason = "what a test found belongs beside its result")]

pub mod binary;
pub mod bulk;
pub mod ca;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod command;
pub mod compose;
pub mod connections;
pub mod damage;
pub mod deadline;
pub mod desync;
pub mod dialect;
pub mod disk;
pub mod etcd;
pub mod failing_io;
pub mod frames;
pub mod go;
pub mod halt;
pub mod hello;
pub mod legacy;
pub mod loop_disk;
pub mod marker;
pub mod mock_node;
pub mod node;
pub mod ports;
pub mod process;
pub mod program;
pub mod prometheus;
pub mod proxy;
pub mod raw;
pub mod readme;
pub mod released;
pub mod replicas;
pub mod response;
pub mod s3;
pub mod scrape;
pub mod shell;
pub mod slot;
pub mod small_disk;
pub mod stock;
pub mod tools;
pub mod upstream;
pub mod workload;
pub mod write_log;

pub use client::{Client, Credentials, Protocol};
pub use cluster::{Cluster, Options};
pub use command::Command;
pub use node::Node;
pub use response::{Effect, NoResponse, Reply, Response};
pub use write_log::WriteLog;

/// Nodes of a cluster, unless its [`Options`] say otherwise.
pub const NODES: usize = 5;
