//! What this node knows of each other node at one tick: the link to it, and its report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::NodeId;
use api::majority::{self, Voters};

use crate::input::Input;
use crate::limits::TICK;
use crate::report::ProgressReport;

/// The links to all nodes.
#[derive(Default)]
pub(crate) struct Links(BTreeMap<NodeId, LinkState>);

#[derive(Default)]
struct LinkState {
    /// The time since the last hello or response.
    unheard: Duration,
    /// For how long this process has watched the link.
    watched: Duration,
    blocked: Duration,
    report: Option<Arc<ProgressReport>>,
}

impl Links {
    /// Takes the sample of one tick.
    pub(crate) fn sample(&mut self, input: &Input) {
        self.0.retain(|id, _| input.peers.contains_key(id));
        self.0.insert(input.me, LinkState::default());
        for (id, peer) in &input.peers {
            let link = self.0.entry(*id).or_default();
            link.unheard = peer.unheard.min(link.unheard + TICK);
            link.watched += TICK;
            // After a restart, the peer's report includes the time for which this node was down.
            link.blocked = peer.blocked.min(link.watched);
            link.report.clone_from(&peer.report);
        }
    }

    /// Returns another node's report, if it is recent.
    pub(crate) fn report(&self, id: NodeId) -> Option<&ProgressReport> {
        self.0.get(&id)?.report.as_deref()
    }

    /// Returns the recent reports of all other nodes.
    pub(crate) fn reports(&self) -> impl Iterator<Item = &ProgressReport> {
        self.0.values().filter_map(|link| link.report.as_deref())
    }

    /// Returns for how long the link to a node has been blocked.
    pub(crate) fn blocked(&self, id: NodeId) -> Duration {
        self.0.get(&id).map_or(Duration::ZERO, |link| link.blocked)
    }

    /// Returns for how long this node has lacked working links to a majority.
    pub(crate) fn majority_blocked(&self, voters: &Voters) -> Duration {
        let of_set = |set: &BTreeSet<NodeId>| {
            let mut times: Vec<_> = set.iter().map(|id| self.blocked(*id)).collect();
            times.sort_unstable();
            times.get(majority::size(set.len()) - 1).copied()
        };
        voters.iter().filter_map(of_set).max().unwrap_or_default()
    }

    /// Whether this node has heard from a majority `within` this time.
    pub(crate) fn hears_majority(&self, voters: &Voters, within: Duration) -> bool {
        majority::agrees(voters, |id| self.0.get(&id).is_some_and(|link| link.unheard < within))
    }
}
