//! Raises the cluster version of old data to the minimum that this build works with.
//!
//! The rise does not wait for silent nodes, or a dead one would block it for ever. Every node
//! proposes it, because a leader of the previous release would keep waiting for them.
//!
//! # Invariants
//!
//! * UPGRADE-4: below the minimum cluster version, a node serves no request, and runs only the
//!   loops that bootstrap the cluster and raise its version. That takes a majority of the meta
//!   group's voters that support the minimum.

use api::topology::TopologyChange;
use api::version::MINIMUM;
use api::{GroupId, majority};
use raft::Router;
use raft::group::view::Cluster;

use crate::control_loop::{ControlLoop, Step, StepResult};

/// Waits until the cluster version is at least the minimum.
pub(crate) async fn wait(cluster: &Cluster) {
    drop(cluster.subscribe().wait_for(|view| view.topology.cluster_version >= MINIMUM).await);
}

/// Like [`wait`], but also proposes the rise.
pub(crate) async fn raise(router: &Router, cluster: &Cluster) {
    tokio::select! {
        biased;
        () = wait(cluster) => {}
        () = ControlLoop::on_view(cluster).run(|| step(router, cluster)) => {}
    }
}

async fn step(router: &Router, cluster: &Cluster) -> StepResult {
    // A new cluster gets its version from the bootstrap.
    let meta = cluster.meta()?;
    if meta.cluster().is_none() || meta.topology.cluster_version >= MINIMUM {
        return Ok(Step::Idle);
    }

    // A peer that is too old counts as unreachable (UPGRADE-3).
    let is_reachable = |id| cluster.is_reachable(id);
    if !majority::agrees(cluster.view().voters(GroupId::META), is_reachable) {
        router.node.waits_for(format!(
            "waiting for a majority of the voters, to raise the cluster version to {MINIMUM}; \
             start the other nodes"
        ));
        return Ok(Step::Idle);
    }

    router.node.waits_for(format!("raising the cluster version to {MINIMUM}"));
    router.change(cluster, TopologyChange::RaiseTo(MINIMUM)).await.map(Step::after)
}
