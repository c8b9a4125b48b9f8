//! What this node knows of each other node at one tick: the link to it, and its report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::NodeId;
use api::majority::{self, Voters};

use super::TICK;
use crate::group::view::View;
use crate::transport::report::ProgressReport;

/// The links to all nodes.
#[derive(Default)]
pub(super) struct Links(BTreeMap<NodeId, LinkState>);

#[derive(Default)]
struct LinkState {
    /// The time since the last hello or response.
    unheard: Duration,
    /// For how long this process has watched the link.
    watched: Duration,
    blocked: Duration,
    report: Option<Arc<ProgressReport>>,
}

/// Returns for how long connections between this node and another have been blocked, either way.
pub(super) fn blocked_for(view: &View, id: NodeId) -> Duration {
    let outgoing = view.peers.get(&id).map(|peer| peer.blockages.longest());
    let incoming = view.report(id).map(|report| report.blocked);
    outgoing.max(incoming).unwrap_or_default()
}

impl Links {
    /// Takes the sample of one tick.
    pub(super) fn sample(&mut self, view: &View, me: NodeId) {
        self.0.retain(|id, _| view.nodes.contains_key(id));
        self.0.entry(me).or_default();
        for (id, member) in &view.nodes {
            let Some(peer) = view.peers.get(id) else { continue };
            let link = self.0.entry(*id).or_default();
            link.unheard = peer.contact.absence(member.incarnation).min(link.unheard + TICK);
            link.watched += TICK;
            // After a restart, the peer's report includes the time for which this node was down.
            link.blocked = blocked_for(view, *id).min(link.watched);
            link.report = view.report(*id);
        }
    }

    /// Returns another node's report, if it is recent.
    pub(super) fn report(&self, id: NodeId) -> Option<&ProgressReport> {
        self.0.get(&id)?.report.as_deref()
    }

    /// Returns the recent reports of all other nodes.
    pub(super) fn reports(&self) -> impl Iterator<Item = &ProgressReport> {
        self.0.values().filter_map(|link| link.report.as_deref())
    }

    /// Returns for how long the link to a node has been blocked.
    pub(super) fn blocked(&self, id: NodeId) -> Duration {
        self.0.get(&id).map_or(Duration::ZERO, |link| link.blocked)
    }

    /// Returns for how long this node has lacked working links to a majority.
    pub(super) fn majority_blocked(&self, voters: &Voters) -> Duration {
        let of_set = |set: &BTreeSet<NodeId>| {
            let mut times: Vec<_> = set.iter().map(|id| self.blocked(*id)).collect();
            times.sort_unstable();
            times.get(majority::size(set.len()) - 1).copied()
        };
        voters.iter().filter_map(of_set).max().unwrap_or_default()
    }

    /// Whether this node has heard from a majority `within` this time.
    pub(super) fn hears_majority(&self, voters: &Voters, within: Duration) -> bool {
        majority::agrees(voters, |id| self.0.get(&id).is_some_and(|link| link.unheard < within))
    }
}
