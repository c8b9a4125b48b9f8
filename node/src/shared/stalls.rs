//! Reports this node's waits to its peers, and the stalls of all nodes to the operator.

use std::time::Duration;

use api::stall::{Stage, Stall};
use api::wire::peer;
use api::{GroupId, NodeId};

use crate::shared::Node;
use fitness::{ProgressReport, Wait};
use raft::transport::peers::Peer;

impl Node {
    /// Returns this node's progress report for a peer, once its groups are open.
    pub(crate) fn progress_report(&self, to: &Peer) -> Option<peer::Progress> {
        let report = self.progress.lock().clone()?;
        Some(ProgressReport { blocked: to.blockages.longest(), ..report }.into())
    }

    /// Returns the group time after which requests and watches on some replica may still need the
    /// history. It is `None` while this node's own replica does not serve.
    pub fn history_horizon_ms(&self, group: GroupId) -> Option<u64> {
        let view = self.member.get()?.view();
        let own_ms = *self.progress.lock().as_ref()?.horizons_ms.get(&group)?;
        let reports = view.peers.keys().filter_map(|id| view.report(*id));
        let horizons_ms = reports.filter_map(|report| report.horizons_ms.get(&group).copied());
        Some(horizons_ms.fold(own_ms, u64::min))
    }

    /// Whether a write to the log or the identity has waited for the stall timeout.
    pub(crate) fn has_hung_disk(&self) -> bool {
        let timeout = self.stall_timeout();
        let is_hung =
            |wait: &Wait| wait.stage == Stage::Sync && !wait.has_ended && wait.waited >= timeout;
        self.progress.lock().iter().flat_map(|report| &report.waits).any(is_hung)
    }

    /// Returns for how long a node has not been ready because it is at fault, if it says so.
    pub fn failing_for(&self, id: NodeId) -> Option<Duration> {
        let cluster = self.member.get()?;
        let failing_for = if id == cluster.me {
            self.progress.lock().as_ref()?.failing_for
        } else {
            cluster.view().report(id)?.failing_for
        };
        (!failing_for.is_zero()).then_some(failing_for)
    }

    /// Returns the stalls of this node and of its peers.
    pub fn stalls(&self) -> Vec<Stall> {
        let Some(view) = self.member.get().map(|cluster| cluster.view()) else { return Vec::new() };
        let timeout = self.stall_timeout();

        let own = self.progress.lock().clone().unwrap_or_default();
        let mut stalls = root_causes(&self.options.name, &own.waits, timeout);
        for (id, peer) in &view.peers {
            if let Some(report) = view.report(*id) {
                stalls.extend(root_causes(&peer.name, &report.waits, timeout));
            }
        }
        stalls
    }
}

/// Returns for each group the stage at which the node is at fault, or else its first stalled one.
/// If that does not explain a write that has just timed out, the write follows.
fn root_causes(node: &str, waits: &[Wait], timeout: Duration) -> Vec<Stall> {
    let mut causes = Vec::new();
    for waits in waits.chunk_by(|one, other| one.group == other.group) {
        let mut long = waits.iter().filter(|wait| wait.waited >= timeout);
        let fault = waits.iter().find(|wait| wait.at_fault);
        let cause = fault.or_else(|| long.clone().find(|wait| !wait.has_ended));
        causes.extend(cause);

        // Health does not show a wait for a leader, which every election causes.
        if cause.is_none_or(|wait| wait.stage == Stage::Contact && !wait.at_fault) {
            causes.extend(long.find(|wait| wait.stage == Stage::Write));
        }
    }

    let describe = |wait: &Wait| {
        let mut stall = Stall::new(node, wait.group, wait.stage, wait.waited);
        stall.at_fault = wait.at_fault;
        stall
    };
    causes.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_has_timed_out_is_a_stall_unless_another_explains_it() {
        let waited = Duration::from_secs(5);
        let running =
            |stage| Wait { group: GroupId(1), stage, waited, at_fault: false, has_ended: false };
        let ended = |stage| Wait { has_ended: true, ..running(stage) };
        let stages = |first| {
            let stalls = root_causes("n1", &[first, ended(Stage::Write)], waited);
            Vec::from_iter(stalls.iter().map(|stall| stall.stage))
        };

        assert_eq!(stages(ended(Stage::Sync)), [Stage::Write]);
        assert_eq!(stages(running(Stage::Sync)), [Stage::Sync]);
        assert_eq!(stages(running(Stage::Contact)), [Stage::Contact, Stage::Write]);
    }
}
