//! Nodes: whom to ask, and whom next?
//!
//! The leader named in the last answer is tried first, which saves forwarding. This is only an
//! optimisation: any node serves any request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api::budget::MemoryBudget;
use certificates::Reloading;
use hyper::HeaderMap;
use rustls::ClientConfig;

use crate::link::{Node, NodeLink};

/// Names the leader of a row's group.
const LEADER: &str = "rdb-leader";

/// The nodes, in the order of the operator's list.
#[derive(Debug)]
pub(crate) struct Nodes {
    links: Vec<Arc<NodeLink>>,
    /// Who led last.
    leader: AtomicUsize,
}

impl Nodes {
    /// Begins to connect to them.
    pub(crate) fn connect(
        nodes: Vec<Node>,
        tls: &Arc<Reloading<ClientConfig>>,
        budget: &MemoryBudget,
    ) -> Self {
        let link = |node| Arc::new(NodeLink::to(node, Arc::clone(tls), budget.clone()));
        let links: Vec<_> = nodes.into_iter().map(link).collect();
        for link in &links {
            // Lasts as long as the process.
            tokio::spawn(Arc::clone(link).maintain());
        }
        Self { links, leader: AtomicUsize::new(0) }
    }

    pub(crate) fn count(&self) -> usize {
        self.links.len()
    }

    /// Who leads, as far as is known.
    pub(crate) fn leader(&self) -> usize {
        self.leader.load(Ordering::Relaxed)
    }

    /// Takes note of whom an answer calls the leader.
    pub(crate) fn note_leader(&self, answer: &HeaderMap) {
        let Some(named) = answer.get(LEADER) else { return };
        let is_named = |link: &Arc<NodeLink>| link.node.name.as_bytes() == named.as_bytes();
        if self.links.get(self.leader()).is_some_and(is_named) {
            return;
        }
        if let Some(index) = self.links.iter().position(is_named) {
            self.leader.store(index, Ordering::Relaxed);
        }
    }

    /// The first ready node from `index` on, or else the first connected one. If no node is
    /// ready, all disks may be nearly full, and reads and deletes must still get through.
    pub(crate) fn from(&self, index: usize) -> Option<(usize, &NodeLink)> {
        let count = self.count();
        let in_turn = (index..index + count).map(|index| index % count);
        let mut in_turn = in_turn.filter_map(|index| Some((index, &**self.links.get(index)?)));
        in_turn
            .clone()
            .find(|(_, link)| link.is_ready())
            .or_else(|| in_turn.find(|(_, link)| link.is_open()))
    }
}
