//! Planner: the meta group's leader raises the level, and proposes what the policy asks for.

use std::time::Duration;

use failpoints::CrashPoint;

use api::GroupId;
use api::topology::{Change, Topology};
use api::version;

use super::health::Health;
use super::policy;
use crate::membership::view::Cluster;
use crate::node::control_loop::{ControlLoop, Step, StepResult};
use crate::node::{Node, disks};
use crate::request::router::Router;

/// How long a copy waits for a silent node if another one could take it.
const AWAY_AFTER: Duration = Duration::from_secs(15);

/// Acts whenever this node leads the meta group.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    ControlLoop::on_view(cluster).run(|| step(router, cluster)).await;
}

async fn step(router: &Router, cluster: &Cluster) -> StepResult {
    let leads = cluster.group(GroupId::META)?.leader() == Some(cluster.me);
    if !leads || cluster.meta()?.cluster().is_none() {
        return Ok(Step::Idle);
    }
    let topology = cluster.topology();
    let mut higher = (topology.cluster_version + 1..=version::LATEST).rev();
    if let Some(version) = higher.find(|version| cluster.outdated(*version).is_empty()) {
        return router.change(cluster, Change::RaiseTo(version)).await.map(Step::after);
    }
    if topology.cluster_version < version::NODE_CHANGES {
        return Ok(Step::Idle);
    }
    let health = router.node.health(cluster, &topology);
    let Some(step) = policy::next(&topology, &health) else { return Ok(Step::Idle) };
    let [voters, add, drop] = [&step.voters, &step.add, &step.drop].map(|ids| cluster.names(ids));
    let group = step.group;
    let placed = router.change(cluster, Change::Place(step)).await?;
    if placed {
        tracing::info!(%group, voters, add, drop, "changed where a group shall be");
        CrashPoint::PlacementChanged.reached();
    }
    Ok(Step::after(placed))
}

impl Node {
    /// What this node has heard of the nodes and groups of `topology`.
    pub(crate) fn health(&self, cluster: &Cluster, topology: &Topology) -> Health {
        let view = cluster.view();
        let bytes = view.remotes.iter().map(|(gid, remote)| (*gid, remote.state_bytes()));
        let mut health = Health { bytes: bytes.collect(), ..Health::default() };
        health.bytes.extend(self.sizes.lock().states.clone());
        let own = self.space.metrics();
        health.room.insert(cluster.me, own.free_bytes.saturating_sub(own.reserve_bytes));
        health.machines.insert(cluster.me, self.machine.clone());
        let is_fit = !self.has_slow_disk() && !disks::with_margin(own).is_short();
        health.fit_to_lead.extend(is_fit.then_some(cluster.me));
        let patience = topology.settings.replace_after_ms.map(Duration::from_millis);
        for (id, member) in topology.members() {
            let Some(peer) = view.peers.get(&id) else { continue };
            let machine = peer.contact.last_answer().map(|hello| hello.machine.clone());
            health.machines.extend(machine.filter(|it| !it.is_empty()).map(|it| (id, it)));
            if let Some(hello) = view.answer(id) {
                let is_fit = !hello.slow_disk && self.space.disks.has_plenty(id);
                health.fit_to_lead.extend(is_fit.then_some(id));
                health.room.insert(id, hello.free_bytes.saturating_sub(hello.reserve_bytes));
                continue;
            }
            let silence = peer.contact.silence(member.incarnation);
            health.away.extend((silence >= AWAY_AFTER).then_some(id));
            health.dead.extend(patience.is_some_and(|it| silence >= it).then_some(id));
        }
        health
    }
}
