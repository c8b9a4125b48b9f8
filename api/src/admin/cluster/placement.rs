//! The operator's view of zones, dedicated groups, and the settings that steer them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Overview, Settings};

/// The cluster-wide settings that steer leaders and the number of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct PlacementSettings {
    /// The zone in which leaders are preferred, if any.
    pub leader_zone: Option<String>,
    /// Whether the cluster adds groups as nodes join, and spreads ordered collections over them.
    pub auto_groups: bool,
}

/// All cluster-wide settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterSettings {
    /// The settings for replicas.
    #[serde(flatten)]
    pub replication: Settings,
    /// The settings for leaders and groups.
    #[serde(flatten)]
    pub placement: PlacementSettings,
}

/// The zones and dedicated groups of the cluster, as the responding node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct PlacementStatus {
    /// The settings for leaders and groups.
    pub settings: PlacementSettings,
    /// The recorded zone of each node that has one, by the node's name.
    pub node_zones: BTreeMap<String, String>,
    /// The groups that take only the shards that are pinned to them.
    pub dedicated_groups: BTreeSet<u32>,
    /// The dedicated groups to which no ordered collection is pinned.
    pub unused_groups: BTreeSet<u32>,
}

/// The cluster's nodes, groups, zones and pending work, as the responding node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct FullOverview {
    /// The nodes, groups and pending work.
    #[serde(flatten)]
    pub overview: Overview,
    /// The zones and dedicated groups. Releases up to 0.3.0 have none.
    #[serde(default)]
    pub placement: PlacementStatus,
}

impl FullOverview {
    /// Combines the two parts of one node's view.
    pub fn new(overview: Overview, placement: PlacementStatus) -> Self {
        Self { overview, placement }
    }
}

impl From<FullOverview> for ClusterSettings {
    fn from(full: FullOverview) -> Self {
        Self { replication: full.overview.settings, placement: full.placement.settings }
    }
}
