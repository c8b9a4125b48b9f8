//! An in-memory node behind the real server, for the tests of the server and its clients.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod coordination;
mod node;
mod world;

use std::sync::Arc;

use server::counters::Counters;
use server::{Drained, Options, Server, Tls};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use coordination::{Received, Script};
pub use node::{Fake, Fault};

/// A running server.
#[derive(Debug)]
pub struct Running {
    /// The server's connection counters.
    pub counters: Arc<Counters>,
    /// Ends when the server has drained.
    pub task: JoinHandle<Drained>,
}

/// Serves `node` on `listener` in a new task, until `shutdown` is cancelled.
pub fn serve(
    node: Arc<Fake>,
    options: Options,
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    shutdown: CancellationToken,
) -> Running {
    let server = Server::new(node, options).unwrap();
    let counters = server.counters();
    let task = tokio::spawn(async move { server.run(listener, tls, shutdown).await });
    Running { counters, task }
}
