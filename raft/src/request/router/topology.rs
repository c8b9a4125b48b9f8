//! Reads and changes the cluster's topology in the meta group.

use std::sync::Arc;
use std::time::Duration;

use api::service::{Call, RequestError};
use api::topology::{Topology, TopologyChange};
use api::{GroupId, Unavailable, Verdict};

use super::Router;
use crate::group::view::Cluster;
use crate::request::INTERNAL_CALL;
use crate::request::LocalNode;

impl<N: LocalNode> Router<N> {
    /// Returns a topology that includes everything committed before the call, and publishes it to
    /// the view.
    pub async fn topology(
        &self,
        cluster: &Cluster,
        call: Call,
    ) -> Result<Arc<Topology>, RequestError> {
        self.catch_up_with_meta(cluster, call).await?;
        self.node.learn_from(cluster, &cluster.meta()?).await?;
        Ok(cluster.topology())
    }

    /// Fails unless the cluster version is at least `version`. A new feature calls this first.
    pub async fn require_version(
        &self,
        cluster: &Cluster,
        version: u32,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        if cluster.topology().cluster_version >= version {
            return Ok(());
        }

        // The upgrade may have been finished through another node a moment ago.
        let topology = Box::pin(self.topology(cluster, Call::within(timeout))).await;
        // Whatever has failed, the caller's own request has not begun.
        let topology = topology.map_err(|_| Unavailable::NoLeader { group: GroupId::META })?;
        if topology.cluster_version < version {
            return Err(RequestError::UpgradePending { nodes: cluster.outdated(version) });
        }
        Ok(())
    }

    /// Proposes a topology change on this node's behalf, and waits until the view reflects the
    /// outcome. Returns whether the change was made.
    pub async fn change(
        &self,
        cluster: &Cluster,
        change: TopologyChange,
    ) -> Result<bool, RequestError> {
        self.change_as(cluster, INTERNAL_CALL, change).await
    }

    /// Like [`change`](Self::change), but with the actor, request id and timeout of `call`.
    pub async fn change_as(
        &self,
        cluster: &Cluster,
        call: Call,
        change: TopologyChange,
    ) -> Result<bool, RequestError> {
        let (outcome, _) = self.meta_write(cluster, call, change).await?;
        self.topology(cluster, INTERNAL_CALL).await?;
        Ok(outcome.verdict == Verdict::Done)
    }
}
