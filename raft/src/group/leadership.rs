//! Tracks which node leads a group, from openraft's metrics.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use api::{GroupId, NodeId};

use super::changes::LeaderChanges;
use super::view::Cluster;
use crate::consensus::handle::Handle;

/// A group's term and leader, as far as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// The leader of that term, if it is known.
    pub leader: Option<NodeId>,
}

impl Leadership {
    /// Combines the last persisted vote with the current leader from openraft's metrics.
    ///
    /// The metrics may name a new leader before the vote for it is on disk. The leader is reported
    /// only once the two agree, or a slow disk would pair it with the previous leader's term.
    fn paired((term, voted): (u64, NodeId), followed: Option<NodeId>) -> Self {
        Self { term, leader: followed.filter(|leader| *leader == voted) }
    }
}

/// Watches openraft's metrics until the group stops, and publishes its membership to the view.
pub(crate) fn watch_leadership(
    group: GroupId,
    handle: &Handle,
    cluster: Arc<Cluster>,
    changes: Arc<LeaderChanges>,
) -> watch::Receiver<Leadership> {
    let mut metrics = handle.0.server_metrics();
    let (sender, receiver) = watch::channel(Leadership::default());

    tokio::spawn(async move {
        // Losing contact with a leader and regaining it does not count as a change.
        let mut in_office = Leadership::default();
        loop {
            let (now, membership) = {
                let metrics = metrics.borrow_and_update();
                let vote = &metrics.vote.leader_id;
                let now = Leadership::paired((vote.term, vote.node_id), metrics.current_leader);
                (now, Arc::clone(&metrics.membership_config))
            };

            if cluster.view().memberships.get(&group) != Some(&membership) {
                cluster.update(|view| {
                    view.memberships.insert(group, membership);
                });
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
                    tracing::info!(%group, term = now.term, "lost the leader");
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
