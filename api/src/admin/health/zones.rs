//! Adds zones and dedicated groups to a report, and decides which zones the cluster can lose.

use std::collections::BTreeSet;

use serde::Serialize;

use super::endpoints::EndpointResponse;
use super::quorum::reaches;
use super::report::{GroupHealth, NodeHealth, Report};
use crate::cluster::{self, ClusterSettings, NodeState, Overview, Replica, Role};
use crate::status::{Diagnostics, Status};
use crate::{NodeId, majority};

/// A zone, and what its loss would do to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ZoneHealth {
    /// The zone's name.
    pub name: String,
    /// The number of nodes in the zone, whether or not they are reachable.
    pub nodes: usize,
    /// The number of groups that are led from the zone, including the meta group.
    pub leaders: usize,
    /// Whether every group has a majority of reachable voters outside the zone.
    pub survives_loss: bool,
    /// The groups that have no such majority.
    pub groups_at_risk: Vec<u32>,
}

/// Says that these groups depend on the zone.
pub fn zone_risk(zone: &str, groups: &[u32]) -> String {
    let noun = if groups.len() == 1 { "group" } else { "groups" };
    let groups = groups.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    format!("losing zone {zone} would leave {noun} {groups} without a majority")
}

/// The response of a node that belongs to the report's cluster.
struct Member<'r> {
    status: &'r Status,
    overview: &'r Overview,
    diagnostics: &'r Diagnostics,
}

impl Report {
    /// Adds the settings, zones and dedicated groups of the node with the newest overview.
    pub(super) fn add_placement(&mut self, responses: &[EndpointResponse]) {
        let members: Vec<_> = responses
            .iter()
            .filter_map(|response| {
                let status = response.status.as_ref().ok()?;
                let overview = status.cluster.as_ref()?;
                let member = Member { status, overview, diagnostics: &response.diagnostics };
                (status.cluster_id == self.cluster_id).then_some(member)
            })
            .collect();
        let newest = members.iter().max_by_key(|member| cluster::freshness(member.overview));
        // A report has no nodes if only removed ones responded.
        let Some(newest) = newest.filter(|_| !self.nodes.is_empty()) else { return };

        self.placement = newest.diagnostics.placement.clone();
        self.settings = Some(ClusterSettings {
            replication: newest.overview.settings,
            placement: self.placement.settings.clone(),
        });
        for node in &mut self.nodes {
            node.zone = self.placement.node_zones.get(&node.name).cloned();
        }
        for group in &mut self.groups {
            group.dedicated = self.placement.dedicated_groups.contains(&group.gid);
        }

        let voters = |gid| {
            effective_voters(gid, &members)
                .unwrap_or_else(|| vec![settled_voters(gid, newest.overview)])
        };
        let names: BTreeSet<_> =
            self.nodes.iter().filter_map(|node| node.zone.as_deref()).collect();
        self.zones = names.into_iter().map(|name| self.assess_zone(name, voters)).collect();
    }

    /// The number of zones with a node that may hold data, whether or not it is reachable.
    pub fn data_zones(&self) -> usize {
        let data_nodes = self.active_nodes().filter(|node| !node.controller);
        data_nodes.filter_map(|node| node.zone.as_ref()).collect::<BTreeSet<_>>().len()
    }

    /// The nodes that an operator has neither drained nor removed.
    pub(super) fn active_nodes(&self) -> impl Iterator<Item = &NodeHealth> {
        use NodeState::{Active, Dead, Joining, Spare};
        self.nodes.iter().filter(|node| matches!(node.state, Some(Joining | Active | Spare | Dead)))
    }

    fn assess_zone(&self, name: &str, voters: impl Fn(u32) -> Vec<BTreeSet<NodeId>>) -> ZoneHealth {
        let (inside, outside): (Vec<_>, Vec<_>) =
            self.nodes.iter().partition(|node| node.zone.as_deref() == Some(name));

        let is_at_risk = |group: &&GroupHealth| {
            let is_up = |name: &str| {
                group.replicas.iter().any(|replica| replica.up && replica.node == name)
            };
            // The old id of a wiped node matches no node, so its vote counts as lost.
            let survivor = |id: NodeId| {
                outside.iter().copied().find(|node| node.node_id == id.0 && is_up(&node.name))
            };
            let sets = voters(group.gid);
            let can_lead = |from: &NodeHealth| {
                majority::agrees(&sets, |id| survivor(id).is_some_and(|to| reaches(from, to)))
            };
            !sets.iter().flatten().copied().filter_map(survivor).any(can_lead)
        };
        let groups_at_risk: Vec<_> =
            self.groups.iter().filter(is_at_risk).map(|group| group.gid).collect();

        let leaders = self.groups.iter().filter_map(|group| group.leader.as_deref());
        ZoneHealth {
            name: name.to_owned(),
            nodes: inside.len(),
            leaders: leaders
                .filter(|leader| inside.iter().any(|node| node.name == *leader))
                .count(),
            survives_loss: groups_at_risk.is_empty(),
            groups_at_risk,
        }
    }
}

/// Returns the voter sets in the log of the group's most current replica, if any responded.
fn effective_voters(gid: u32, members: &[Member<'_>]) -> Option<Vec<BTreeSet<NodeId>>> {
    let views = members.iter().filter_map(|member| {
        let group = member.status.group(gid)?;
        let leads = group.leader.as_ref() == Some(&member.status.node);
        Some(((group.term, leads, group.committed), member.diagnostics.voters.get(&gid)?))
    });
    views.max_by_key(|(precedence, _)| *precedence).map(|(_, voters)| voters.clone())
}

/// Returns the voters that the group last reported to the meta group.
fn settled_voters(gid: u32, overview: &Overview) -> BTreeSet<NodeId> {
    let voter = Replica { gid, role: Role::Voter };
    let nodes = overview.nodes.iter().filter(|node| node.replicas.contains(&voter));
    nodes.map(|node| NodeId(node.node_id)).collect()
}
