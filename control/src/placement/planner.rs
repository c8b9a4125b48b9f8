//! The meta leader's loop that raises the cluster version, records the nodes' zones, and proposes
//! the placement changes that the policy computes.

use failpoints::CrashPoint;

use api::GroupId;
use api::topology::{TopologyChange, Zone};

use super::health::Health;
use super::policy;
use crate::control_loop::{ControlLoop, Step, StepResult};
use crate::upgrade::UpgradeWait;
use node::Router;
use raft::group::view::Cluster;

/// Runs the loop, whose steps act only while this node leads the meta group.
pub(crate) async fn run(router: &Router, cluster: &Cluster, upgrade: &UpgradeWait) {
    ControlLoop::on_view(cluster).run(|| step(router, cluster, upgrade)).await;
}

async fn step(router: &Router, cluster: &Cluster, upgrade: &UpgradeWait) -> StepResult {
    // Followers measure the wait too, so that a change of leader does not begin it again.
    upgrade.observe(cluster);

    let leads = cluster.group(GroupId::META)?.leader() == Some(cluster.me);
    if !leads || cluster.meta()?.cluster().is_none() {
        return Ok(Step::Idle);
    }

    upgrade.raise_if_due(router, cluster).await?.or_else(place(router, cluster)).await
}

async fn place(router: &Router, cluster: &Cluster) -> StepResult {
    let topology = cluster.topology();
    let health = Health::observe(&router.node, cluster, &topology);
    // Zones come first, so that no replica is placed by a zone that is known to be outdated.
    if let Some(change) = health.zone_changes(&topology).pop() {
        let recorded = router.change(cluster, change.clone()).await?;
        if recorded && let TopologyChange::Zone { node, zone } = change {
            let zone = zone.as_ref().map_or("", Zone::as_str);
            tracing::info!(name = cluster.name(node), zone, "recorded a node's zone");
        }
        return Ok(Step::after(recorded));
    }

    let Some(step) = policy::next(&topology, &health) else { return Ok(Step::Idle) };
    let [voters, add, drop] = [&step.voters, &step.add, &step.drop].map(|ids| cluster.names(ids));
    let group = step.group;
    let placed = router.change(cluster, TopologyChange::Place(step)).await?;
    if placed {
        tracing::info!(%group, voters, add, drop, "changed a group's placement");
        CrashPoint::PlacementChanged.reached();
    }
    Ok(Step::after(placed))
}
