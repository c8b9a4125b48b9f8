//! Placement: which nodes hold a group, and how do replicas get there?
//!
//! The meta group keeps the [`Topology`](api::topology::Topology). Three loops act on it. Each
//! looks at replicated state, takes the one step that is missing, and looks again, so whoever
//! takes over after a crash goes on from there.
//!
//! * `planner`, on the meta group's leader, says where replicas shall be, by the rules of
//!   `policy` and the nodes' `health`.
//! * `driver`, on each group's leader, changes the group's membership to that.
//! * `keeper`, on every node, opens, closes and deletes that node's replicas.
//!
//! `leaders` spreads the leaders over the machines.
//! `orders` are what operators ask for, and `overview` is what they see.

pub(crate) mod controller;
pub(crate) mod driver;
pub(crate) mod health;
pub(crate) mod keeper;
pub(crate) mod leaders;
mod orders;
pub(crate) mod overview;
pub(crate) mod planner;
pub(crate) mod policy;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use api::limits::REQUEST_TIMEOUT_DEFAULT;
use api::service::{Call, RequestError};
use api::topology::{Change, Topology};
use api::{GroupId, Unavailable, Verdict};

use crate::membership::view::Cluster;
use crate::request::router::Router;

/// A call of the node's own.
pub(crate) const OWN_CALL: Call = Call::within(REQUEST_TIMEOUT_DEFAULT);

impl Router {
    /// The topology with all that was decided before the call. It is in the view, too.
    pub(crate) async fn topology(
        &self,
        cluster: &Cluster,
        call: Call,
    ) -> Result<Arc<Topology>, RequestError> {
        self.catch_up_with_meta(cluster, call).await?;
        self.node.learn_from(cluster, &cluster.meta()?).await?;
        Ok(cluster.topology())
    }

    /// Makes sure that the cluster version is at least `version`, raising it if all nodes allow.
    pub(crate) async fn require_version(
        &self,
        cluster: &Cluster,
        version: u32,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        if cluster.topology().cluster_version >= version {
            return Ok(());
        }
        cluster.check_supported(version)?;
        let raise = Change::RaiseTo(version);
        let raised = self.meta_write(cluster, Call::within(timeout), raise).await;
        // Whatever became of it, the caller's own request has not begun.
        raised.map(drop).map_err(|_| Unavailable::NoLeader { group: GroupId::META }.into())
    }

    /// Proposes a change of the node's own, and waits until the view shows what came of it.
    /// Returns whether it was made.
    pub(crate) async fn change(
        &self,
        cluster: &Cluster,
        change: Change,
    ) -> Result<bool, RequestError> {
        self.change_as(cluster, OWN_CALL, change).await
    }

    /// The same for a change that somebody else asks for.
    pub(crate) async fn change_as(
        &self,
        cluster: &Cluster,
        call: Call,
        change: Change,
    ) -> Result<bool, RequestError> {
        let (outcome, _) = self.meta_write(cluster, call, change).await?;
        self.topology(cluster, OWN_CALL).await?;
        Ok(outcome.verdict == Verdict::Done)
    }
}
