//! An admin operation with all of its arguments, and the cluster's response to it.
//!
//! [`AdminOp`] and [`Plan`] are exhaustive types of the client library, so they cannot grow. The
//! types here wrap them, and carry the newer arguments and results.

use serde::{Deserialize, Serialize};

use super::{AdminOp, Plan, Setting};

/// An [`AdminOp`], with the arguments that it has no field for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminRequest {
    op: AdminOp,
    placement: PlacementChange,
    collection: Option<String>,
}

/// A change of the [placement settings](super::PlacementSettings). A field that is `None` keeps
/// its setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacementChange {
    /// The zone in which leaders are preferred. `Some(None)` clears it.
    pub leader_zone: Option<Option<String>>,
    /// Whether the cluster adds groups as nodes join.
    pub auto_groups: Option<bool>,
}

/// The response to an admin operation: the work that is left, and what the operator should know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Plan"))]
#[non_exhaustive]
pub struct AdminResponse {
    /// The work that the cluster has left to do.
    #[serde(flatten)]
    pub plan: Plan,
    /// Consequences that the operator may not expect, such as a zone that can no longer be lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The other ordered collections that move to a dedicated group, because they are in the same
    /// shard as its collection.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_with: Vec<String>,
}

impl AdminRequest {
    /// Changes settings of both kinds atomically.
    pub fn set(settings: Vec<Setting>, placement: PlacementChange) -> Self {
        Self { placement, ..AdminOp::Set(settings).into() }
    }

    /// Gives an ordered collection a group of its own. Repeating it returns the same group.
    /// `replicas` defaults to `cluster.replicas`.
    pub fn dedicate(collection: impl Into<String>, replicas: Option<usize>) -> Self {
        Self { collection: Some(collection.into()), ..AdminOp::AddGroup { replicas }.into() }
    }

    /// Returns the operation without the other arguments.
    pub fn op(&self) -> &AdminOp {
        &self.op
    }

    /// Returns the change of placement settings. It is empty unless [`Self::set`] made the request.
    pub fn placement(&self) -> &PlacementChange {
        &self.placement
    }

    /// Returns the collection of a request that [`Self::dedicate`] made.
    pub fn collection(&self) -> Option<&str> {
        self.collection.as_deref()
    }
}

impl From<AdminOp> for AdminRequest {
    fn from(op: AdminOp) -> Self {
        Self { op, placement: PlacementChange::default(), collection: None }
    }
}

impl From<PlacementChange> for AdminRequest {
    fn from(placement: PlacementChange) -> Self {
        Self::set(Vec::new(), placement)
    }
}

impl PlacementChange {
    /// Sets the preferred zone of leaders, or clears it.
    #[must_use]
    pub fn with_leader_zone(self, zone: Option<&str>) -> Self {
        Self { leader_zone: Some(zone.map(str::to_owned)), ..self }
    }

    /// Turns automatic groups on or off.
    #[must_use]
    pub fn with_auto_groups(self, enabled: bool) -> Self {
        Self { auto_groups: Some(enabled), ..self }
    }

    /// Returns whether the change names no setting.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<Plan> for AdminResponse {
    fn from(plan: Plan) -> Self {
        Self { plan, ..Self::default() }
    }
}
