//! Adds the nodes' stalls, slow disks and slow links to a report, and describes them as problems.

use std::collections::BTreeMap;

use super::Notice;
use super::endpoints::EndpointResponse;
use super::problem::ClusterProblem;
use super::quorum::spare_voters;
use super::report::{GroupHealth, Report};
use crate::size::approximate;
use crate::stall::{Stage, Stall};

/// A log whose sync has waited this long acknowledges no write within the default request timeout.
const HUNG_SYNC_MS: u64 = 5_000;

impl Report {
    /// Adds the stalls, and stops counting stalled voters as spares.
    pub(super) fn add_stalls(&mut self, responses: &[EndpointResponse]) {
        let mut stalls = BTreeMap::new();
        for (endpoint, response) in self.endpoints.iter().zip(responses) {
            if endpoint.removed || endpoint.cluster_id != self.cluster_id {
                continue;
            }
            let Some(name) = &endpoint.node else { continue };
            let diagnostics = &response.diagnostics;
            self.slow_syncs_ms.extend(diagnostics.slow_sync_ms.map(|ms| (name.clone(), ms)));
            self.resigned.extend(diagnostics.has_resigned.then(|| name.clone()));
            for (sender, speed) in &diagnostics.slow_links {
                self.slow_links.insert((sender.clone(), name.clone()), *speed);
            }

            for stall in &diagnostics.stalls {
                // A node that has responded knows better than its peers.
                let node = self.nodes.iter().find(|node| node.name == stall.node);
                let is_hearsay = *name != stall.node;
                if node.is_some_and(|node| !is_hearsay || node.ready.is_none()) {
                    stalls.insert((&stall.node, stall.gid), stall);
                }
            }
        }

        for group in &mut self.groups {
            let own =
                Vec::from_iter(stalls.values().copied().filter(|stall| stall.gid == group.gid));
            self.stalls.extend(unexplained(&own, group).cloned());

            // Slow checkpoints and long entries do not keep a replica from acknowledging writes.
            let is_hung =
                |stall: &Stall| stall.stage == Stage::Sync && stall.waited_ms >= HUNG_SYNC_MS;
            for stall in own.iter().filter(|stall| stall.at_fault || is_hung(stall)) {
                let replicas =
                    group.replicas.iter_mut().filter(|replica| replica.node == stall.node);
                replicas.for_each(|replica| replica.up = false);
            }
            group.spare = spare_voters(group, &self.nodes);
        }
        self.stalls.sort_by(|one, other| one.node.cmp(&other.node));
    }
}

/// Returns those of a group's stalls that are causes. If it has none, and a leader with a majority,
/// the waits of its entries and writes are the only sign that clients suffer.
fn unexplained<'a>(
    stalls: &'a [&Stall],
    group: &'a GroupHealth,
) -> impl Iterator<Item = &'a Stall> {
    let has_cause = stalls.iter().any(|stall| is_cause(stall, group));
    let should_work = !has_cause && group.leader.is_some() && group.spare.is_some();
    let is_shown = move |stall: &&Stall| {
        is_cause(stall, group) || (should_work && stall.stage > Stage::Contact)
    };
    stalls.iter().copied().filter(is_shown)
}

/// Returns false if the node may only be waiting for a leader, or for nodes that are down.
fn is_cause(stall: &Stall, group: &GroupHealth) -> bool {
    let is_blocked = stall.stage == Stage::Network && group.spare.is_some();
    stall.at_fault || stall.stage.is_storage() || is_blocked
}

/// Returns one problem for each node and stage, and one for each slow disk.
pub(super) fn problems(report: &Report) -> impl Iterator<Item = ClusterProblem> {
    let mut by_cause: BTreeMap<_, Vec<&Stall>> = BTreeMap::new();
    for stall in &report.stalls {
        by_cause.entry((&stall.node, stall.stage)).or_default().push(stall);
    }

    let stalled = by_cause.into_iter().map(|((node, stage), stalls)| {
        let seconds = stalls.iter().map(|stall| stall.waited_ms / 1_000).max().unwrap_or(0);
        let noun = if stalls.len() == 1 { "group" } else { "groups" };
        let groups =
            stalls.iter().map(|stall| stall.gid.to_string()).collect::<Vec<_>>().join(", ");
        let symptom = stage.symptom();
        // A node that catches up after a fault advances, and so has no wait.
        let waited = if seconds > 0 { format!(" ({seconds} s)") } else { String::new() };
        let what = format!("{node} is stalled in {noun} {groups}: {symptom}{waited}");
        ClusterProblem::new(what, hint(stage))
    });
    let slow = report.slow_syncs_ms.iter().map(|(node, ms)| {
        ClusterProblem::new(
            format!("the disk of {node} is slow: a sync of its log takes {ms} ms"),
            "check that disk, its other users and its limits; writes and elections wait for it",
        )
    });
    stalled.chain(slow)
}

/// Returns a warning for each slow link, and for each node that was too slow to lead.
pub(super) fn notices(report: &Report) -> impl Iterator<Item = Notice> {
    let links = report.slow_links.iter().map(|((sender, receiver), speed)| Notice {
        code: "slow_link".to_owned(),
        message: format!(
            "the link from {sender} to {receiver} is slow: in the last ten minutes, it was \
             saturated at {}/s; check its bandwidth, its packet loss and its other users",
            approximate(*speed)
        ),
    });
    let leaders = report.resigned.iter().map(|node| Notice {
        code: "slow_leader".to_owned(),
        message: format!(
            "writes timed out while {node} was leading, so it avoids leading for a while; \
             check its network link and its CPU, unless the whole cluster is overloaded"
        ),
    });
    links.chain(leaders)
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
        Stage::Replication => "it catches up by itself; if this lasts, check its link and its disk",
        Stage::Commit | Stage::Write => {
            "the load exceeds what the network links, disks or CPUs can carry; check the leader's \
             link first, and find the clients with `rdbctl top`"
        }
        Stage::Contact => "check its network and the speed of its disk; it returns by itself",
        _ => "check its firewall, MTU and certificate; the node returns by itself",
    }
}
