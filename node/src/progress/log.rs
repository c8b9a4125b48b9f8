//! Tells the operator when stalls begin and end, and why this node gives up leading.

use std::collections::{BTreeMap, BTreeSet};

use api::stall::{Stage, Stall};
use fitness::Standing;

/// The stages that were logged for each stalled node.
#[derive(Default)]
pub(super) struct StallLog {
    logged: BTreeMap<String, BTreeSet<Stage>>,
}

impl StallLog {
    /// Logs when stalls begin and end. Peers log a fault too, because its node may be unable to.
    pub(super) fn update(&mut self, own_name: &str, mut stalls: Vec<Stall>) {
        stalls.retain(|stall| stall.at_fault || stall.node == own_name);
        self.logged.retain(|node, _| {
            let is_stalled = stalls.iter().any(|stall| stall.node == *node);
            if !is_stalled {
                tracing::info!(node, "{node} no longer reports a stall");
            }
            is_stalled
        });

        for Stall { node, gid: group, stage, waited_ms, at_fault, .. } in stalls {
            if self.logged.entry(node.clone()).or_default().insert(stage) {
                let symptom = stage.symptom();
                let stage = stage.name();
                tracing::warn!(
                    node,
                    group,
                    stage,
                    waited_ms,
                    at_fault,
                    "{node} is stalled: {symptom}"
                );
            }
        }
    }
}

/// Logs the reasons to give up leading that no stall shows.
pub(super) fn changes(before: &Standing, now: &Standing) {
    let resigned = now.resigning.difference(&before.resigning);
    for gid in resigned.filter(|gid| !now.is_condemned(**gid)) {
        tracing::warn!(
            group = %gid,
            "writes time out although the followers keep up; yielding leadership"
        );
    }

    let has_other_reason = !now.faults.is_empty()
        || !now.resigning.is_empty()
        || now.replicas.keys().any(|gid| now.is_condemned(*gid));
    if now.avoids_leading && !before.avoids_leading && !has_other_reason {
        tracing::warn!("this node's disk is much slower than its peers'; yielding leadership");
    }
}
