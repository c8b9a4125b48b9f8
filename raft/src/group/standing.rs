//! What follows for this node from its stalls: where it leads, and how it serves requests.
//!
//! The [progress monitor](crate::progress) decides it, and publishes it in the view. Safety depends
//! on none of it: to the other nodes, a node that steps aside looks as if it were partitioned.

use std::collections::{BTreeMap, BTreeSet};

use api::stall::Stage;
use api::{GroupId, Unavailable};

use crate::group::view::Cluster;

/// How this node's progress compares with that of the others. The default is a sound node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The groups that can work without this node while it is stalled, each with the stalled stage.
    pub faults: BTreeMap<GroupId, Stage>,
    /// The groups that this node leaves to another leader, because their writes time out.
    pub resigning: BTreeSet<GroupId>,
    /// The groups in which this node has had no working leader for the stall timeout.
    pub leaderless: BTreeSet<GroupId>,
    /// Whether this node has been at fault for so long that it gives up its other leaderships.
    pub yields: bool,
    /// The stage at which this node has been at fault for so long that it is not ready.
    pub failing: Option<Stage>,
    /// Whether this node hears neither a meta majority nor majorities of all data groups.
    pub is_cut_off: bool,
}

impl Standing {
    /// Whether the replica sends nothing as a leader or a candidate, so that another one leads.
    pub(crate) fn is_silent(&self, group: GroupId) -> bool {
        let is_faulty = self.faults.get(&group).is_some_and(|stage| !stage.depends_on_leader());
        is_faulty || self.resigning.contains(&group)
    }

    /// Whether requests go to the group's other replicas, as if this node had none.
    pub(crate) fn bypasses(&self, group: GroupId) -> bool {
        let is_local = |stage: &Stage| stage.is_storage() || *stage == Stage::Replication;
        group != GroupId::META && self.faults.get(&group).is_some_and(is_local)
    }

    /// Whether this node rejects the group's writes and linearizable reads.
    pub fn rejects(&self, group: GroupId) -> bool {
        self.faults.contains_key(&group) && !self.bypasses(group)
    }

    /// Whether this node fails requests that another node may serve.
    pub fn is_stalled(&self) -> bool {
        self.is_cut_off || self.faults.keys().any(|group| self.rejects(*group))
    }

    /// Fails if this node is at fault in the group. Gateways and clients retry that elsewhere.
    pub(crate) fn check_replica(&self, group: GroupId) -> Result<(), Unavailable> {
        let Some(stage) = self.faults.get(&group) else { return Ok(()) };
        let reason =
            format!("it is stalled in group {group}: {}; use another node", stage.symptom());
        Err(Unavailable::NotReady { reason })
    }

    /// Fails if this node cannot serve the group through its other replicas either.
    pub(crate) fn check_remote(&self, group: GroupId) -> Result<(), Unavailable> {
        if self.bypasses(group) { Ok(()) } else { self.check_replica(group) }
    }
}

impl Cluster {
    /// Waits until this node is at fault in the group, and returns the error for its requests.
    pub(crate) async fn fault(&self, group: GroupId) -> Unavailable {
        let mut views = self.subscribe();
        loop {
            let checked = views.borrow_and_update().standing.check_replica(group);
            if let Err(error) = checked {
                return error;
            }
            views.changed().await.expect("`self` owns the sender");
        }
    }
}
