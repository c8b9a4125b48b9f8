//! Keeps a new or wiped node unready until it can stand in for another node.
//!
//! Operators and orchestrators take readiness as permission to stop the next node. Nothing between
//! nodes depends on readiness, so the wait cannot hold up the work that it waits for.

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use api::cluster::Action;
use api::service::RequestError;
use api::topology::{Phase, Topology};
use api::{GroupId, NodeId, Unavailable};
use node::Router;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

use super::health::Health;
use super::{overview, policy};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long there must be nothing to wait for. This spans a round of hellos, after which the meta
/// leader has seen this node. It may then give the node the replicas of a dead one, which the node
/// cannot predict, because it has not observed that silence for long enough. A node that is
/// assigned a data replica has been seen, so its period runs while it copies.
const QUIET_PERIOD: Duration = Duration::from_millis(1_250);

/// Waits until this node has all of its replicas and votes, and then finishes its join.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    let node = &router.node;
    if !node.is_joining() {
        return;
    }
    while let Err(error) = wait_for_replicas(router, cluster).await {
        node.join_waits_for(format!("waiting for the cluster: {error}"));
        sleep(POLL_INTERVAL).await;
    }
    node.finish_join().await;
}

async fn wait_for_replicas(router: &Router, cluster: &Cluster) -> Result<(), RequestError> {
    let node = &router.node;
    let mut quiet_since = None;
    let mut was_complete = false;
    let mut changes = cluster.watch_meta()?;
    loop {
        changes.mark_unchanged();
        let topology = router.topology(cluster, INTERNAL_CALL).await?;
        let health = Health::observe(node, cluster, &topology);
        let reason = reason_to_wait(&topology, &health, cluster.me);

        // After the last copy, the planner gets one more interval for steps that were unforeseen.
        let stays_complete = std::mem::replace(&mut was_complete, reason.is_none());
        if let Some(reason) = reason {
            node.join_waits_for(reason);
            let is_seen = topology.replicas_of(cluster.me).any(|(gid, _)| gid != GroupId::META);
            quiet_since = is_seen.then(|| quiet_since.unwrap_or_else(Instant::now));
            if let Ok(Err(_closed)) = timeout(POLL_INTERVAL, changes.changed()).await {
                return Err(Unavailable::Stopping.into());
            }
        } else if quiet_since.get_or_insert_with(Instant::now).elapsed() < QUIET_PERIOD
            || !stays_complete
        {
            node.join_waits_for("checking that its replicas are complete".to_owned());
            sleep(POLL_INTERVAL).await;
        } else {
            break;
        }
    }

    // The first replicas may have fallen behind while the last ones were copied.
    let groups = cluster.view().open_groups();
    try_join_all(groups.iter().map(|group| group.catch_up(INTERNAL_CALL.timeout))).await?;
    Ok(())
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

    let reasons: Vec<_> = reasons.collect();
    (!reasons.is_empty()).then(|| format!("waiting for {}", reasons.join(", ")))
}
