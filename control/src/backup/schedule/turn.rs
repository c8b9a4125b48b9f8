//! Lets the nodes take scheduled backups one at a time, in the order in which they asked.
//!
//! This is Lamport's bakery algorithm: a node draws a ticket above all that it sees, and waits for
//! the nodes with lower ones. A node that does not respond has no ticket, so a crash frees its
//! turn. Two nodes that cannot reach each other may therefore both take a backup, which is
//! harmless.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use api::{GroupId, NodeId};
use node::Node;
use raft::group::view::Cluster;

use crate::backup::client;
use crate::backup::cut::bounded;

/// The number of a node that does not want a turn.
const IDLE: u64 = 0;

/// The number of a node that is drawing. It is below every drawn one, so the other nodes wait.
const DRAWING: u64 = 1;

/// If the nodes take longer than a period to pass the turn on, the one that has it when the next
/// period begins takes that period's backup.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// This node's ticket, which the other nodes read.
#[derive(Default)]
pub(crate) struct Ticket(AtomicU64);

/// Gives up the ticket when it is dropped.
pub(super) struct Turn<'a>(&'a Ticket);

/// A position in the queue. The lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    number: u64,
    node: NodeId,
}

impl Ticket {
    pub(crate) fn number(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Waits for this node's turn. Each earlier turn ends, because a backup fails if it stalls.
    pub(super) async fn wait_for_turn(&self, node: &Node, cluster: &Cluster) -> Turn<'_> {
        let turn = Turn(self);
        self.0.store(DRAWING, Ordering::SeqCst);
        let highest = queue(node, cluster).await.iter().map(|other| other.number).max();
        let own = Position { number: highest.unwrap_or(DRAWING) + 1, node: cluster.me };
        self.0.store(own.number, Ordering::SeqCst);
        // Poll one node at a time. A node that draws later gets a higher number.
        for ahead in queue(node, cluster).await.into_iter().filter(|other| *other < own) {
            while position_of(node, cluster, ahead.node).await.is_some_and(|other| other < own) {
                sleep(POLL_INTERVAL).await;
            }
        }
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.0.store(IDLE, Ordering::SeqCst);
    }
}

/// Returns the positions of the other nodes that want a turn.
async fn queue(node: &Node, cluster: &Cluster) -> Vec<Position> {
    let peers: Vec<_> = cluster.view().peers.keys().copied().collect();
    let requests: Vec<_> = peers.into_iter().map(|id| position_of(node, cluster, id)).collect();
    join_all(requests).await.into_iter().flatten().collect()
}

async fn position_of(node: &Node, cluster: &Cluster, id: NodeId) -> Option<Position> {
    if !cluster.is_reachable(id) {
        return None;
    }
    let mut client = client(cluster, id, |peer| &peer.read).ok()?;
    let response = bounded(node, client.ticket(cluster.route(GroupId::META, id))).await.ok()?;
    let number = response.into_inner().number;
    (number != IDLE).then_some(Position { number, node: id })
}
