//! The verdicts on one node: where it leads, and how it serves requests.
//!
//! Raft's safety depends on none of them: to the other nodes, a node that steps aside looks as if
//! it were partitioned.

use std::collections::{BTreeMap, BTreeSet};

use api::stall::{CutOff, Stage};
use api::{GroupId, Unavailable};

use crate::life::Life;

/// How this node's progress compares with that of the others. The default is a sound node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The state of its replica in each group.
    pub replicas: BTreeMap<GroupId, Life>,
    /// The groups that can work without this node while it is stalled, each with the stalled stage.
    pub faults: BTreeMap<GroupId, Stage>,
    /// The groups that this node leaves to another leader, because their writes time out or its
    /// replica is condemned.
    pub resigning: BTreeSet<GroupId>,
    /// The groups in which this node has had no working leader for the stall timeout.
    pub leaderless: BTreeSet<GroupId>,
    /// Whether this node has been at fault for so long that it gives up its other leaderships.
    pub yields: bool,
    /// The stage at which this node has been at fault for so long that it is not ready.
    pub failing: Option<Stage>,
    /// What this node has failed to reach for the stall timeout.
    pub cut_off: Option<CutOff>,
    /// Whether this node is at fault, or was recently too slow to lead or to keep a replica.
    pub avoids_leading: bool,
    /// Whether it avoids leading because writes timed out.
    pub has_resigned: bool,
}

impl Standing {
    /// Whether the replica sends nothing as a leader or a candidate, so that another one leads.
    pub fn is_silent(&self, group: GroupId) -> bool {
        let is_faulty = self.faults.get(&group).is_some_and(|stage| !stage.depends_on_leader());
        is_faulty || self.resigning.contains(&group)
    }

    /// Whether the replica waits for the permission to replace its state.
    pub fn is_condemned(&self, group: GroupId) -> bool {
        matches!(self.replicas.get(&group), Some(Life::Condemned(_)))
    }

    /// Whether requests go to the group's other replicas, as if this node had none.
    pub fn bypasses(&self, group: GroupId) -> bool {
        self.faults.get(&group).is_some_and(|stage| Self::is_bypassed_at(group, *stage))
            || (group != GroupId::META && self.is_condemned(group))
    }

    pub(crate) fn is_bypassed_at(group: GroupId, fault: Stage) -> bool {
        group != GroupId::META && (fault.is_storage() || fault == Stage::Replication)
    }

    /// Whether this node rejects the group's writes and linearizable reads.
    pub fn rejects(&self, group: GroupId) -> bool {
        self.faults.contains_key(&group) && !self.bypasses(group)
    }

    /// Whether this node fails requests that another node may serve.
    pub fn is_stalled(&self) -> bool {
        self.cut_off.is_some() || self.faults.keys().any(|group| self.rejects(*group))
    }

    /// Fails unless this node's replica may serve. Gateways and clients retry that elsewhere.
    pub fn check_replica(&self, group: GroupId) -> Result<(), Unavailable> {
        let reason = if self.is_condemned(group) {
            format!("its replica of group {group} is about to be replaced; use another node")
        } else if let Some(stage) = self.faults.get(&group) {
            format!("it is stalled in group {group}: {}; use another node", stage.symptom())
        } else {
            return Ok(());
        };
        Err(Unavailable::NotReady { reason })
    }

    /// Fails if this node cannot serve the group through its other replicas either.
    pub fn check_remote(&self, group: GroupId) -> Result<(), Unavailable> {
        if self.bypasses(group) { Ok(()) } else { self.check_replica(group) }
    }
}
