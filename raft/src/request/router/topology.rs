//! Reads and changes the cluster's topology in the meta group.

use std::sync::Arc;
use std::time::Duration;

use api::service::{Call, RequestError};
use api::topology::{Topology, TopologyChange};
use api::{GroupId, Unavailable, Verdict, version};

use super::Router;
use crate::group::view::Cluster;
use crate::request::INTERNAL_CALL;

impl Router {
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

    /// Returns the highest cluster version that is used as soon as all nodes support it.
    pub fn rises_at_once_max() -> u32 {
        failpoints::versions::rises_at_once_max(version::RISES_AT_ONCE_MAX)
    }

    /// Makes sure that the cluster version is at least `version`. It raises the version if all
    /// nodes allow, unless that would close the way back to the previous release.
    pub async fn require_version(
        &self,
        cluster: &Cluster,
        version: u32,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        if cluster.topology().cluster_version >= version {
            return Ok(());
        }

        let call = Call::within(timeout);
        // Whatever fails here, the caller's own request has not begun.
        let not_begun = |_| RequestError::from(Unavailable::NoLeader { group: GroupId::META });
        if version > Self::rises_at_once_max() {
            // The upgrade may have been finished through another node a moment ago.
            let topology = Box::pin(self.topology(cluster, call)).await.map_err(not_begun)?;
            if topology.cluster_version < version {
                return Err(RequestError::UpgradePending { nodes: cluster.outdated(version) });
            }
        } else {
            cluster.check_supported(version)?;
            let raise = TopologyChange::RaiseTo(version);
            Box::pin(self.meta_write(cluster, call, raise)).await.map_err(not_begun)?;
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
