//! Raises the cluster version of old data to the minimum that this build works with.
//!
//! The rise does not wait for silent nodes, or a dead one would block it for ever. Every node
//! proposes it, because a leader of the previous release would keep waiting for them. The rise
//! locks out nodes that are too old, so it waits while a group serves only thanks to them.
//!
//! # Invariants
//!
//! * UPGRADE-4: below the minimum cluster version, a node serves no request, and runs only the
//!   loops that bootstrap the cluster and raise its version. That takes a majority of the meta
//!   group's voters that support the minimum, and costs no group its majority.

use api::service::RequestError;
use api::topology::TopologyChange;
use api::version::MINIMUM;
use api::{GroupId, majority};
use node::Router;
use raft::group::view::Cluster;
use tokio::time::timeout;

use crate::control_loop::NODE_POLL_INTERVAL;

/// Waits until the cluster version is at least the minimum.
pub(crate) async fn wait(cluster: &Cluster) {
    drop(cluster.subscribe().wait_for(|view| view.topology.cluster_version >= MINIMUM).await);
}

/// Like [`wait`], but also proposes the rise.
pub(crate) async fn raise(router: &Router, cluster: &Cluster) {
    while cluster.topology().cluster_version < MINIMUM {
        // Another node's proposal may win. This one still gets its response, because a write that
        // is dropped counts as stalled.
        if let Err(error) = propose(router, cluster).await {
            tracing::debug!(%error, "cannot raise the cluster version yet");
        }
        let _risen_or_due = timeout(NODE_POLL_INTERVAL, wait(cluster)).await;
    }
}

async fn propose(router: &Router, cluster: &Cluster) -> Result<(), RequestError> {
    // A new cluster gets its version from the bootstrap.
    let meta = cluster.meta()?;
    if meta.cluster().is_none() || meta.topology.cluster_version >= MINIMUM {
        return Ok(());
    }

    // A peer that is too old counts as unreachable (UPGRADE-3).
    let is_reachable = |id| cluster.is_reachable(id);
    if !majority::agrees(cluster.view().voters(GroupId::META), is_reachable) {
        router.node.waits_for(format!(
            "waiting for a majority of the voters, to raise the cluster version to {MINIMUM}; \
             start the other nodes"
        ));
        return Ok(());
    }

    let is_running = |id| is_reachable(id) || cluster.runs_too_old_release(id);
    for (gid, placement) in &meta.topology.groups {
        let voters = std::slice::from_ref(&placement.voters);
        if majority::agrees(voters, is_running) && !majority::agrees(voters, is_reachable) {
            router.node.waits_for(format!(
                "not raising the cluster version to {MINIMUM}, because group {gid} would lose its \
                 majority"
            ));
            return Ok(());
        }
    }

    router.node.waits_for(format!("raising the cluster version to {MINIMUM}"));
    router.change(cluster, TopologyChange::RaiseTo(MINIMUM)).await.map(drop)
}
