//! Tracks the list of nodes, and picks the node for each attempt.
//!
//! The leader named in the last response is tried first, unless it is avoided. That saves
//! forwarding, and is only an optimization: any node serves any request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use api::timeline::NewestTimeline;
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
    /// Only health checks raise it, so that no client can make the gateway skip a node.
    pub(crate) timeline: Arc<NewestTimeline>,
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
        Self {
            links: RwLock::default(),
            leader: AtomicUsize::new(0),
            timeline: Arc::default(),
            tls,
            budget,
        }
    }

    /// Replaces the list. New nodes start to connect, and unchanged nodes keep their connections.
    pub(crate) fn set(&self, nodes: &[Node]) {
        let mut links = self.links.write();
        links.retain(|kept| nodes.contains(&kept.link.node));
        for node in nodes {
            if links.iter().all(|kept| kept.link.node != *node) {
                let tls = Arc::clone(&self.tls);
                let timeline = Arc::clone(&self.timeline);
                let link = NodeLink::to(node.clone(), tls, self.budget.clone(), timeline);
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

    /// Returns the median of the nodes' times, because they check a request's age by their own
    /// median. This machine's clock stands in while no node tells the time.
    pub(crate) fn time_ms(&self) -> u64 {
        let mut times =
            Vec::from_iter(self.links.read().iter().filter_map(|kept| kept.link.time_ms()));
        times.sort_unstable();
        let median = times.get(times.len().saturating_sub(1) / 2).copied();
        // A clock before 1970 gives the time 0, which nodes reject with a clock error.
        median.or_else(|| UNIX_EPOCH.elapsed().ok()?.as_millis().try_into().ok()).unwrap_or(0)
    }

    /// Whether some node serves all requests.
    pub(crate) fn any_serves(&self) -> bool {
        self.links.read().iter().any(|kept| kept.link.health() == Some(Health::Serving))
    }

    /// Whether a node other than this one serves all requests.
    pub(crate) fn another_serves(&self, link: &NodeLink) -> bool {
        let links = self.links.read();
        let mut others = links.iter().filter(|kept| kept.link.node != link.node);
        others.any(|kept| kept.link.health() == Some(Health::Serving))
    }

    /// Returns the first of the healthiest connected nodes from `index` on. Without a majority no
    /// node is healthy, and stale reads must still get through. Among equally healthy nodes, the
    /// avoided ones come last, unless most nodes are avoided (HEAL-3).
    pub(crate) fn from(&self, index: usize) -> Option<(usize, Arc<NodeLink>)> {
        let links = self.links.read();
        let count = links.len();
        let avoided = links.iter().filter(|kept| kept.link.is_avoided()).count();
        let are_few_avoided = 2 * avoided <= count;

        let in_turn = (index..index + count).map(|index| index % count);
        let in_turn = in_turn.filter_map(|index| Some((index, &links.get(index)?.link)));
        let ranked = in_turn.filter_map(|(index, link)| {
            let rank = (link.health()?, are_few_avoided && link.is_avoided());
            Some((rank, index, link))
        });
        let (_, index, link) = ranked.min_by_key(|(rank, ..)| *rank)?;
        Some((index, Arc::clone(link)))
    }
}
