//! Tracks which node leads a group, from openraft's metrics.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use api::{GroupId, NodeId};

use super::changes::LeaderChanges;
use super::view::Cluster;
use crate::consensus::handle::Handle;

/// Who leads a group, as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// Who leads in it.
    pub leader: Option<NodeId>,
}

impl Leadership {
    /// openraft's figures have the last vote that is on disk beside the leader that is
    /// followed already. Until that leader's own vote is there, its term is not known,
    /// and on a slow disk that of the leader before would be taken for it.
    fn paired((term, voted): (u64, NodeId), followed: Option<NodeId>) -> Self {
        Self { term, leader: followed.filter(|leader| *leader == voted) }
    }
}

/// Follows openraft's metrics until the group stops, and feeds its membership to the view.
pub(crate) fn watch_leadership(
    group: GroupId,
    handle: &Handle,
    cluster: Arc<Cluster>,
    changes: Arc<LeaderChanges>,
) -> watch::Receiver<Leadership> {
    let mut metrics = handle.0.server_metrics();
    let (sender, receiver) = watch::channel(Leadership::default());
    tokio::spawn(async move {
        // The same leader, lost from sight and seen again, did not change.
        let mut in_office = Leadership::default();
        loop {
            let (now, membership) = {
                let metrics = metrics.borrow_and_update();
                let vote = &metrics.vote.leader_id;
                let now = Leadership::paired((vote.term, vote.node_id), metrics.current_leader);
                (now, Arc::clone(&metrics.membership_config))
            };
            if cluster.view().memberships.get(&group) != Some(&membership) {
                cluster.update(|view| drop(view.memberships.insert(group, membership)));
            }
            let before = *sender.borrow();
            if now != before {
                sender.send_replace(now);
            }
            if now.leader.is_some() && now != in_office {
                in_office = now;
                changes.add();
            }
            match now.leader {
                _ if now == before => {}
                Some(leader) => {
                    let leader = cluster.name(leader);
                    tracing::info!(%group, term = now.term, leader, "new leader");
                }
                None if before.leader.is_some() => {
                    tracing::info!(%group, term = now.term, "the leader is lost");
                }
                None => {}
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_named_with_its_own_term_or_not_yet() {
        let [one, four] = [NodeId(1), NodeId(4)];
        let known = Leadership { term: 6, leader: Some(one) };
        assert_eq!(Leadership::paired((6, one), Some(one)), known);
        // Node 4 led in term 5; the vote for node 1, in term 6, is not on disk yet.
        assert_eq!(Leadership::paired((5, four), Some(one)), Leadership { term: 5, leader: None });
        assert_eq!(Leadership::paired((6, one), None), Leadership { term: 6, leader: None });
    }
}
