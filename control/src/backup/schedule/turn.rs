//! Lets the nodes do a [`Job`] one at a time, in the order in which they asked.
//!
//! This is Lamport's bakery algorithm: a node draws a ticket above all that it sees, and waits for
//! the nodes with lower ones. A node that does not respond has no ticket, so a crash frees its
//! turn. Two nodes that cannot reach each other may therefore both take a backup, which is
//! harmless.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use api::wire::peer;
use api::{GroupId, NodeId};
use node::Node;
use raft::group::view::Cluster;

use crate::backup::client;
use crate::backup::cut::bounded;

/// The number of a node that does not want a turn.
const IDLE: u64 = 0;

/// The number of a node that is drawing. It is below every drawn one, so the other nodes wait.
const DRAWING: u64 = 1;

/// A kind of work that has its own queue.
#[derive(Clone, Copy)]
pub(crate) enum Job {
    Backup,
    Archiving,
}

/// This node's tickets, which the other nodes read.
#[derive(Default)]
pub(crate) struct Tickets {
    backup: AtomicU64,
    archiving: AtomicU64,
}

/// Gives up the ticket when it is dropped.
pub(in crate::backup) struct Turn<'a>(&'a AtomicU64);

/// A position in the queue. The lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    number: u64,
    node: NodeId,
}

impl Tickets {
    pub(crate) fn numbers(&self) -> peer::TicketResponse {
        let number = self.backup.load(Ordering::SeqCst);
        peer::TicketResponse { number, archiving: self.archiving.load(Ordering::SeqCst) }
    }

    /// Waits for this node's turn. Each earlier turn ends if its work stalls.
    pub(in crate::backup) async fn wait_for_turn(
        &self,
        job: Job,
        node: &Node,
        cluster: &Cluster,
    ) -> Turn<'_> {
        let turn = Turn(match job {
            Job::Backup => &self.backup,
            Job::Archiving => &self.archiving,
        });
        turn.0.store(DRAWING, Ordering::SeqCst);
        let highest = job.queue(node, cluster).await.iter().map(|other| other.number).max();
        let own = Position { number: highest.unwrap_or(DRAWING) + 1, node: cluster.me };
        turn.0.store(own.number, Ordering::SeqCst);

        // Poll one node at a time. A node that draws later gets a higher number.
        for ahead in job.queue(node, cluster).await.into_iter().filter(|other| *other < own) {
            while job.position(node, cluster, ahead.node).await.is_some_and(|other| other < own) {
                sleep(job.poll_interval()).await;
            }
        }
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.store(IDLE, Ordering::SeqCst);
    }
}

impl Job {
    fn poll_interval(self) -> Duration {
        match self {
            // If the nodes take longer than a period to pass the turn on, the one that has it when
            // the next period begins takes that period's backup.
            Self::Backup => Duration::from_millis(250),
            // All nodes but one wait for as long as they run.
            Self::Archiving => Duration::from_secs(1),
        }
    }

    /// Returns the positions of the other nodes that want a turn.
    async fn queue(self, node: &Node, cluster: &Cluster) -> Vec<Position> {
        let peers: Vec<_> = cluster.view().peers.keys().copied().collect();
        let requests: Vec<_> =
            peers.into_iter().map(|id| self.position(node, cluster, id)).collect();
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn position(self, node: &Node, cluster: &Cluster, id: NodeId) -> Option<Position> {
        if !cluster.is_reachable(id) {
            return None;
        }
        let mut client = client(cluster, id, |peer| &peer.read).ok()?;
        let response = bounded(node, client.ticket(cluster.route(GroupId::META, id))).await.ok()?;
        let number = match self {
            Self::Backup => response.get_ref().number,
            Self::Archiving => response.get_ref().archiving,
        };
        (number != IDLE).then_some(Position { number, node: id })
    }
}
