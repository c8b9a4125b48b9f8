//! Keeps a new or wiped node unready until it can stand in for another node.
//!
//! Operators and orchestrators take readiness as permission to stop the next node. Nothing between
//! nodes depends on readiness, so the wait cannot hold up the work that it waits for.

use std::time::Duration;

use tokio::time::sleep;

use api::NodeId;
use api::cluster::Action;
use api::service::RequestError;
use api::topology::{Phase, Topology};
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;
use raft::request::router::Router;

use super::health::Health;
use super::{overview, policy};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How many checks in a row must find nothing to wait for. They span a round of hellos, after which
/// the meta leader has seen this node. It may then give the node the replicas of a dead one, which
/// the node cannot predict, because it has not observed that silence for long enough.
const CHECKS_MIN: u32 = 6;

/// Waits until this node has all of its replicas and votes, and then finishes its join.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    let node = &router.node;
    if !node.is_joining() {
        return;
    }
    let mut passed = 0;
    while passed < CHECKS_MIN {
        sleep(POLL_INTERVAL).await;
        let checked = check(router, cluster).await;
        match checked.unwrap_or_else(|error| Some(format!("waiting for the cluster: {error}"))) {
            Some(reason) => {
                node.join_waits_for(reason);
                passed = 0;
            }
            None => passed += 1,
        }
    }
    node.finish_join().await;
}

/// Returns what this node waits for, according to the newest committed topology.
async fn check(router: &Router, cluster: &Cluster) -> Result<Option<String>, RequestError> {
    let topology = router.topology(cluster, INTERNAL_CALL).await?;
    let health = Health::observe(&router.node, cluster, &topology);
    let reason = reason_to_wait(&topology, &health, cluster.me);
    if reason.is_none() {
        // The first replicas may have fallen behind while the last ones were copied.
        for gid in cluster.gids() {
            cluster.group(gid)?.catch_up(INTERNAL_CALL.timeout).await?;
        }
    }
    Ok(reason)
}

/// Returns what a joining node waits for: a replica or a vote that it is going to get, or the end
/// of a vote that it had before it was wiped.
pub(super) fn reason_to_wait(topology: &Topology, health: &Health, node: NodeId) -> Option<String> {
    let mut steps = overview::steps(topology, &policy::forecast(topology, health));
    steps.retain(|step| step.node_id == node.0);
    let name = |id: &NodeId| topology.nodes.get(id).map(|record| &record.member.name);
    let is_old_id = |id: &NodeId| *id < node && name(id) == name(&node);
    let reasons = topology.groups.iter().filter_map(|(gid, placement)| {
        let is_planned =
            |action| steps.iter().any(|step| step.gid == gid.0 && step.action == action);
        let lacks_data = placement.phase(node).is_some_and(|phase| phase < Phase::Ready);
        let missing = if lacks_data || is_planned(Action::Copy) {
            "a copy of"
        } else if is_planned(Action::Promote) {
            "its vote in"
        } else if placement.voters.union(&placement.settled_voters).any(is_old_id) {
            "the replacement of its old id in"
        } else {
            return None;
        };
        let obstacle = if health.serves(topology, *gid) { "" } else { " (which has no majority)" };
        Some(format!("{missing} group {gid}{obstacle}"))
    });
    let reasons = Vec::from_iter(reasons);
    (!reasons.is_empty()).then(|| format!("waiting for {}", reasons.join(", ")))
}
