//! Tracks the list of nodes, and picks the node for each attempt.
//!
//! The leader named in the last response is tried first, which saves forwarding. This is only an
//! optimization: any node serves any request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use certificates::Reloading;
use hyper::HeaderMap;
use parking_lot::RwLock;
use runtime::budget::MemoryBudget;
use rustls::ClientConfig;
use tokio::task::JoinHandle;

use crate::link::{Health, Node, NodeLink};

/// The response header that names the leader of a row's group.
const LEADER: &str = "rdb-leader";

/// The nodes, in the order in which the operator listed them.
#[derive(Debug)]
pub(crate) struct Nodes {
    /// Written only when the list changes. Held to pick a link, not to use it.
    links: RwLock<Vec<Maintained>>,
    /// The index of the last known leader. After the list changes, it may be wrong until the next
    /// response.
    leader: AtomicUsize,
    tls: Arc<Reloading<ClientConfig>>,
    budget: MemoryBudget,
}

/// A link, and the task that keeps it connected. Once this is dropped, the connection lasts as
/// long as requests hold the link.
#[derive(Debug)]
struct Maintained {
    link: Arc<NodeLink>,
    task: JoinHandle<()>,
}

impl Drop for Maintained {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Nodes {
    /// Creates an empty list.
    pub(crate) fn new(tls: Arc<Reloading<ClientConfig>>, budget: MemoryBudget) -> Self {
        Self { links: RwLock::default(), leader: AtomicUsize::new(0), tls, budget }
    }

    /// Replaces the list. New nodes start to connect, and unchanged nodes keep their connections.
    pub(crate) fn set(&self, nodes: &[Node]) {
        let mut links = self.links.write();
        links.retain(|kept| nodes.contains(&kept.link.node));
        for node in nodes {
            if links.iter().all(|kept| kept.link.node != *node) {
                let link = NodeLink::to(node.clone(), Arc::clone(&self.tls), self.budget.clone());
                let link = Arc::new(link);
                links.push(Maintained { task: tokio::spawn(Arc::clone(&link).maintain()), link });
            }
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.links.read().len()
    }

    /// Returns the index of the last known leader.
    pub(crate) fn leader(&self) -> usize {
        self.leader.load(Ordering::Relaxed)
    }

    /// Records the leader that a response names.
    pub(crate) fn record_leader(&self, response: &HeaderMap) {
        let Some(named) = response.get(LEADER) else { return };
        let is_named = |kept: &Maintained| kept.link.node.name.as_bytes() == named.as_bytes();
        let links = self.links.read();
        if links.get(self.leader()).is_some_and(is_named) {
            return;
        }
        if let Some(index) = links.iter().position(is_named) {
            self.leader.store(index, Ordering::Relaxed);
        }
    }

    /// Whether some node serves all requests.
    pub(crate) fn any_serves(&self) -> bool {
        self.links.read().iter().any(|kept| kept.link.health() == Some(Health::Serving))
    }

    /// Returns the first of the healthiest connected nodes from `index` on. Without a majority no
    /// node is healthy, and stale reads must still get through.
    pub(crate) fn from(&self, index: usize) -> Option<(usize, Arc<NodeLink>)> {
        let links = self.links.read();
        let count = links.len();
        let in_turn = (index..index + count).map(|index| index % count);
        let in_turn = in_turn.filter_map(|index| Some((index, &links.get(index)?.link)));
        let first_with = |health| in_turn.clone().find(|(_, link)| link.health() == Some(health));
        let found =
            [Health::Serving, Health::Stalled, Health::NotReady].into_iter().find_map(first_with);
        found.map(|(index, link)| (index, Arc::clone(link)))
    }
}
