//! Adds the nodes' stalls to a report, and describes them as problems.

use std::collections::BTreeMap;

use super::problem::ClusterProblem;
use super::quorum::spare_voters;
use super::report::{EndpointResponse, GroupHealth, Report};
use crate::stall::{Stage, Stall};

impl Report {
    /// Adds the stalls, and stops counting stalled voters as spares.
    pub(super) fn add_stalls(&mut self, responses: &[EndpointResponse]) {
        let mut stalls = BTreeMap::new();
        for (endpoint, response) in self.endpoints.iter().zip(responses) {
            if endpoint.removed || endpoint.cluster_id != self.cluster_id {
                continue;
            }
            for stall in &response.diagnostics.stalls {
                // A node that has responded knows better than its peers.
                let node = self.nodes.iter().find(|node| node.name == stall.node);
                let is_hearsay = endpoint.node.as_ref() != Some(&stall.node);
                if node.is_some_and(|node| !is_hearsay || node.ready.is_none()) {
                    stalls.insert((&stall.node, stall.gid), stall);
                }
            }
        }

        let group_of = |stall: &Stall| self.groups.iter().find(|group| group.gid == stall.gid);
        stalls.retain(|_, stall| group_of(stall).is_some_and(|group| is_cause(stall, group)));
        self.stalls = stalls.into_values().cloned().collect();

        for group in &mut self.groups {
            let gid = group.gid;
            let is_out = |name: &str| {
                let mut own =
                    self.stalls.iter().filter(|stall| stall.gid == gid && stall.node == name);
                own.any(|stall| stall.at_fault || stall.stage.is_storage())
            };
            // A very large entry holds up all replicas, and none of them has failed.
            let has_hung_log =
                self.stalls.iter().any(|stall| stall.gid == gid && stall.stage == Stage::Sync);
            if has_hung_log || group.voters().any(|voter| voter.up && !is_out(&voter.node)) {
                group.replicas.iter_mut().for_each(|replica| replica.up &= !is_out(&replica.node));
                group.spare = spare_voters(group, &self.nodes);
            }
        }
    }
}

/// Returns false if the node may only be waiting for a leader, or for nodes that are down.
fn is_cause(stall: &Stall, group: &GroupHealth) -> bool {
    let is_blocked = stall.stage == Stage::Network && group.spare.is_some();
    stall.at_fault || stall.stage.is_storage() || is_blocked
}

/// Returns one problem for each node and stage.
pub(super) fn problems(report: &Report) -> impl Iterator<Item = ClusterProblem> {
    let mut by_cause: BTreeMap<_, Vec<&Stall>> = BTreeMap::new();
    for stall in &report.stalls {
        by_cause.entry((&stall.node, stall.stage)).or_default().push(stall);
    }

    by_cause.into_iter().map(|((node, stage), stalls)| {
        let seconds = stalls.iter().map(|stall| stall.waited_ms / 1_000).max().unwrap_or(0);
        let noun = if stalls.len() == 1 { "group" } else { "groups" };
        let groups =
            stalls.iter().map(|stall| stall.gid.to_string()).collect::<Vec<_>>().join(", ");
        let symptom = stage.symptom();
        // A node that catches up after a fault advances, and so has no wait.
        let waited = if seconds > 0 { format!(" ({seconds} s)") } else { String::new() };
        let what = format!("{node} is stalled in {noun} {groups}: {symptom}{waited}");
        ClusterProblem::new(what, hint(stage))
    })
}

fn hint(stage: Stage) -> &'static str {
    match stage {
        Stage::Sync => "check the disk of its data directory; the node returns by itself",
        Stage::Checkpoint => {
            "check the disk of its state/ folder and its free space; the node returns by itself"
        }
        Stage::Apply => {
            "check the disk of its state/ folder; if all replicas are stalled, they are probably \
             applying a very large entry"
        }
        Stage::Replication => "it catches up by itself; if this lasts, check its disk and its log",
        Stage::Contact => "check its network and the speed of its disk; it returns by itself",
        _ => "check its firewall, MTU and certificate; the node returns by itself",
    }
}
