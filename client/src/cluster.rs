//! Inspects and changes the cluster's nodes, groups, shards and settings.
//!
//! An admin operation returns once the cluster has accepted it, and the work continues in the
//! background. This example drains a node and waits for the result:
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! use client::cluster::{AdminOp, AdminRequest};
//!
//! let request = AdminRequest::from(AdminOp::Drain("db3".to_owned()));
//! let plan = client.administer(&request, false).await?.plan;
//! while !client.full_overview().await?.has_done(&request, &plan) {
//!     tokio::time::sleep(std::time::Duration::from_millis(200)).await;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! With access control, inspecting the cluster requires the `monitor` permission on `*`, and
//! changing it requires `admin` on `*`.

pub use api::cluster::{
    Action, AdminOp, AdminRequest, AdminResponse, FinishedUpgrade, FullOverview, Group, GroupState,
    Handover, Map, MapGroup, Moves, Node, NodeState, OpenUpgrade, Overview, PlacementChange,
    PlacementSettings, PlacementStatus, Plan, Progress, Removed, Replica, Role, Setting, Settings,
    Stage, Step, Transfer, Warning, WarningCode, freshness,
};
pub use api::reshard::Size;
pub use api::shard::BadShards;
pub use api::{ShardId, ShardSet};
use http::Method;
use serde_json::{Value, json};

use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;

impl Client {
    /// Returns the cluster's nodes, groups, settings, pending work, zones and dedicated groups.
    ///
    /// A partitioned node keeps serving an outdated overview. The client therefore queries all
    /// endpoints, and returns the newest overview by [`freshness`]. It waits only briefly for the
    /// others once one has responded. The call works without a majority, and is not linearizable.
    pub async fn full_overview(&self) -> Result<FullOverview, Error> {
        let overviews: Vec<FullOverview> = self.poll_endpoints(&["cluster"]).await;
        if let Some(newest) = overviews.into_iter().max_by_key(|full| freshness(&full.overview)) {
            return Ok(newest);
        }
        self.manage(RestRequest::new("overview", Method::GET, &["cluster"])).await
    }

    /// Submits an admin operation, and returns the plan for executing it, with any warnings.
    ///
    /// Any [`AdminOp`] converts into a request. A request can also change `leader_zone` and
    /// `auto_groups`, or add a dedicated group.
    ///
    /// The call returns before the work is done, and the work continues even if the client exits.
    /// To wait for it, poll [`Self::full_overview`] until [`FullOverview::has_done`] returns true.
    /// With `dry_run`, the cluster only validates the operation and returns the plan.
    ///
    /// An operation is safe to repeat, except that each call with [`AdminOp::AddGroup`] adds one
    /// more group. To repeat that one after [`Error::Unknown`], use [`Self::with_idempotency_key`]
    /// for both calls.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with one of these codes:
    ///
    /// * `change_refused` if the operation is unsafe or a value is out of range.
    /// * `no_such_node` or `no_such_group` if its target does not exist. A repeated removal can
    ///   also fail this way.
    /// * `upgrade_pending` if a node may run a release that does not support the operation.
    pub async fn administer(
        &self,
        request: &AdminRequest,
        dry_run: bool,
    ) -> Result<AdminResponse, Error> {
        let op = request.op();
        let mut query = Vec::new();
        if dry_run {
            query.push(("dry_run", "true"));
        }
        if let AdminOp::RemoveGroup { last: Some(id), .. } = op {
            query.extend([("last", "true"), ("confirm", id)]);
        }
        if matches!(op, AdminOp::Shrink(_)) {
            query.push(("shrink", "true"));
        }

        let (what, method, path): (_, _, &[&str]) = match op {
            AdminOp::Drain(name) | AdminOp::Shrink(name) => {
                ("drain", Method::POST, &["nodes", name, "drain"])
            }
            AdminOp::Undrain(name) => ("undrain", Method::POST, &["nodes", name, "undrain"]),
            AdminOp::Remove(name) => ("remove", Method::DELETE, &["nodes", name]),
            AdminOp::Set(_) => ("set", Method::PATCH, &["cluster", "settings"]),
            AdminOp::AddGroup { .. } => ("add group", Method::POST, &["groups"]),
            AdminOp::RemoveGroup { gid, .. } => {
                ("remove group", Method::DELETE, &["groups", &gid.to_string()])
            }
            AdminOp::KeepGroup(gid) => {
                ("keep group", Method::POST, &["groups", &gid.to_string(), "keep"])
            }
            AdminOp::Pin { .. } => ("move", Method::POST, &["shards", "move"]),
            AdminOp::Unpin(_) => ("unpin", Method::POST, &["shards", "unpin"]),
            AdminOp::BalanceLeaders => ("balance", Method::POST, &["leaders", "balance"]),
        };

        self.manage(RestRequest {
            body: body(request),
            query: &query,
            ..RestRequest::new(what, method, path)
        })
        .await
    }

    /// Raises the cluster version now, which enables the features of the nodes' release.
    ///
    /// Afterwards, no node can go back to the previous release. The call is safe to repeat. With
    /// `dry_run`, the cluster only checks that it could raise the version.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `upgrade_pending` while a node runs an older
    /// release or does not respond.
    pub async fn finish_upgrade(&self, dry_run: bool) -> Result<FinishedUpgrade, Error> {
        self.manage(RestRequest {
            query: if dry_run { &[("dry_run", "true")] } else { &[] },
            ..RestRequest::new("finish upgrade", Method::POST, &["cluster", "finish-upgrade"])
        })
        .await
    }

    /// Returns a version of the shard map, which assigns each shard to a group.
    ///
    /// Returns the latest map if `number` is `None` or greater than the latest number.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `no_such_map` if the cluster no longer keeps the
    /// map with this number.
    pub async fn map(&self, number: Option<u64>) -> Result<Map, Error> {
        let number = number.map(|number| number.to_string());
        let query = number.as_deref().map(|number| ("number", number));
        self.manage(RestRequest {
            query: query.as_slice(),
            ..RestRequest::new("map", Method::GET, &["map"])
        })
        .await
    }

    /// Returns the running and waiting shard moves with their progress, as one node sees them.
    pub async fn moves(&self) -> Result<Moves, Error> {
        self.manage(RestRequest::new("moves", Method::GET, &["moves"])).await
    }
}

fn body(request: &AdminRequest) -> Value {
    let field = |setting: &Setting| match setting {
        Setting::Replicas(replicas) => ("replicas", json!(replicas)),
        Setting::ReplaceAfterMs(millis) => ("replace_after_ms", json!(millis)),
    };
    match request.op() {
        AdminOp::Set(settings) => {
            let placement = request.placement();
            let leader_zone =
                placement.leader_zone.as_ref().map(|zone| ("leader_zone", json!(zone)));
            let auto_groups = placement.auto_groups.map(|enabled| ("auto_groups", json!(enabled)));
            settings.iter().map(field).chain(leader_zone).chain(auto_groups).collect()
        }
        AdminOp::AddGroup { replicas } => match request.collection() {
            Some(collection) => json!({"replicas": replicas, "for": collection}),
            None => json!({"replicas": replicas}),
        },
        AdminOp::Pin { shards, to } => json!({"shards": shards, "to": to}),
        AdminOp::Unpin(shards) => json!({"shards": shards}),
        _ => Value::Null,
    }
}
