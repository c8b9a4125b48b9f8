//! The operator's view of zones, dedicated groups, and the settings that steer them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{AdminRequest, Overview, Plan, Settings, Transfer};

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
    /// How many more groups `auto_groups` aims at, or would if it were on.
    pub missing_groups: usize,
}

/// The cluster's nodes, groups, zones and pending work, as the responding node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct FullOverview {
    /// The nodes, groups and pending work.
    #[serde(flatten)]
    pub overview: Overview,
    /// The zones and dedicated groups.
    #[serde(default)]
    pub placement: PlacementStatus,
}

impl FullOverview {
    /// Combines the two parts of one node's view.
    pub fn new(overview: Overview, placement: PlacementStatus) -> Self {
        Self { overview, placement }
    }

    /// Returns whether the request that returned `plan` is complete.
    ///
    /// Setting `auto_groups` does not wait for new groups, which the cluster adds much later.
    pub fn has_done(&self, request: &AdminRequest, plan: &Plan) -> bool {
        let change = request.placement();
        self.overview.has_done(request.op(), plan)
            && (change.leader_zone.is_none() || self.has_moved_leaders(plan))
            && (change.auto_groups.is_none() || self.has_moved_shards(plan))
    }

    /// Returns whether every leader that can move to the leader zone has done so.
    fn has_moved_leaders(&self, plan: &Plan) -> bool {
        let Some(zone) = &self.placement.settings.leader_zone else { return true };
        let is_inside = |node: &str| self.placement.node_zones.get(node) == Some(zone);
        let is_planned = |gid| plan.handovers.iter().any(|handover| handover.gid == gid);
        let Overview { handovers, groups, .. } = &self.overview;
        !handovers.iter().any(|handover| !is_inside(&handover.from) && is_inside(&handover.to))
            && !groups.iter().any(|group| is_planned(group.gid) && group.leader.is_none())
    }

    /// Returns whether each of the plan's shard moves is finished or blocked.
    fn has_moved_shards(&self, plan: &Plan) -> bool {
        let is_planned = |transfer: &Transfer| {
            let mut planned = plan.transfers.iter().filter(|planned| planned.to == transfer.to);
            planned.any(|planned| planned.shards.overlaps(transfer.shards))
        };
        !self
            .overview
            .transfers
            .iter()
            .filter(|transfer| transfer.obstacle.is_none())
            .any(is_planned)
    }
}

impl From<FullOverview> for ClusterSettings {
    fn from(full: FullOverview) -> Self {
        Self { replication: full.overview.settings, placement: full.placement.settings }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::cluster::{AdminResponse, Group, Handover, PlacementChange};

    fn handover(from: &str, to: &str) -> Handover {
        Handover { gid: 1, from: from.to_owned(), to: to.to_owned() }
    }

    fn transfer(to: u32) -> Transfer {
        Transfer { to, shards: "7".parse().unwrap(), ..Transfer::default() }
    }

    #[test]
    fn setting_the_leader_zone_waits_only_for_leaders_that_enter_it() {
        let request = PlacementChange::default().with_leader_zone(Some("a")).into();
        let plan = Plan { handovers: vec![handover("b1", "a1")], ..Plan::default() };
        let mut full = FullOverview::default();
        full.placement.settings.leader_zone = Some("a".to_owned());
        full.placement.node_zones = from_value(json!({"a1": "a", "a2": "a", "b1": "b"})).unwrap();
        full.overview.handovers = vec![handover("b1", "a1")];
        assert!(!full.has_done(&request, &plan));
        full.overview.handovers = vec![handover("a1", "a2")];
        full.overview.groups = vec![Group { gid: 1, ..Group::default() }];
        assert!(!full.has_done(&request, &plan));
        full.overview.groups[0].leader = Some("a1".to_owned());
        assert!(full.has_done(&request, &plan));
    }

    #[test]
    fn setting_auto_groups_waits_only_for_its_own_shard_moves() {
        let request = PlacementChange::default().with_auto_groups(true).into();
        let plan = Plan { transfers: vec![transfer(2)], ..Plan::default() };
        let mut full = FullOverview::default();
        full.overview.transfers = vec![transfer(2)];
        assert!(!full.has_done(&request, &plan));
        full.overview.transfers = vec![transfer(3)];
        assert!(full.has_done(&request, &plan));
    }

    #[test]
    fn older_and_newer_releases_parse_each_others_responses() {
        let overview = Overview { transfers: vec![transfer(2)], ..Overview::default() };
        let full = FullOverview::new(overview.clone(), PlacementStatus::default());
        assert_eq!(from_value::<Overview>(json!(full)).unwrap(), overview);
        assert_eq!(from_value::<FullOverview>(json!(overview)).unwrap(), full);

        let plan = Plan { transfers: vec![transfer(2)], ..Plan::default() };
        let mut response: AdminResponse = from_value(json!(plan)).unwrap();
        response.warnings.push("a warning".to_owned());
        assert_eq!(from_value::<Plan>(json!(response)).unwrap(), plan);
    }
}
