//! The zones and machines of the nodes, and the one ranking that spreads a group over them.
//!
//! Every choice of replicas or voters uses [`Site::cost`]. If two choices ranked nodes differently,
//! one could add a replica that the other drops, forever.
//!
//! A node's cost never falls when the set that it joins grows, and each machine lies in one zone.
//! Picking the cheapest node repeatedly therefore gives the cheapest set, and so does swapping one
//! node at a time until no swap helps (ZONE-1).

use std::collections::{BTreeMap, BTreeSet};

use api::NodeId;
use api::topology::Topology;

use super::health::Health;

/// Where the nodes run.
pub(super) struct Layout(BTreeMap<NodeId, Site>);

/// Where one node runs. A zone or a machine is identified by its first node.
#[derive(Clone, Copy)]
pub(super) struct Site {
    zone: Option<NodeId>,
    /// Nodes in different zones never share a machine, even if they have the same boot id.
    pub(super) machine: NodeId,
    pub(super) in_leader_zone: bool,
}

/// How many nodes of a set share the zone of a site, and how many share its machine.
#[derive(Clone, Copy)]
pub(super) struct Neighbours {
    zone: usize,
    machine: usize,
}

/// The cost of adding a node to a group's replicas or voters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    pub(super) zone: ZoneCost,
    /// How many of them are already on the node's machine.
    pub(super) colocated: usize,
}

/// What a node's zone means for the set that it joins, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ZoneCost {
    FirstInLeaderZone,
    WithinCap,
    /// The node may turn out to be on either side of the cap.
    NoZone,
    AboveCap,
}

/// Returns how many nodes of a group with this many voters one zone should have at most.
pub(super) fn zone_cap(voters: usize) -> usize {
    (voters.saturating_sub(1) / 2).max(1)
}

impl Site {
    /// Counts this site's neighbours in `set`.
    pub(super) fn neighbours(self, set: &[Self]) -> Neighbours {
        Neighbours {
            zone: set.iter().filter(|other| other.zone == self.zone).count(),
            machine: set.iter().filter(|other| other.machine == self.machine).count(),
        }
    }

    /// Returns the cost of adding this site to a set in which it has these neighbours.
    fn cost(self, neighbours: Neighbours, cap: usize) -> Cost {
        let zone = match neighbours.zone {
            _ if self.zone.is_none() => ZoneCost::NoZone,
            0 if self.in_leader_zone => ZoneCost::FirstInLeaderZone,
            count if count < cap => ZoneCost::WithinCap,
            _ => ZoneCost::AboveCap,
        };
        Cost { zone, colocated: neighbours.machine }
    }

    /// Returns the cost of this site in the place of `member`, which is in the set.
    pub(super) fn cost_instead_of(self, member: Self, neighbours: Neighbours, cap: usize) -> Cost {
        let zone = neighbours.zone - usize::from(member.zone == self.zone);
        let machine = neighbours.machine - usize::from(member.machine == self.machine);
        self.cost(Neighbours { zone, machine }, cap)
    }
}

impl Layout {
    /// Combines the recorded zones with the observed boot ids. A node whose boot id is unknown has
    /// a machine of its own.
    pub(super) fn new(topology: &Topology, health: &Health) -> Self {
        let mut zones = BTreeMap::new();
        let mut machines = BTreeMap::new();
        let sites = topology.members().map(|(id, _)| {
            let zone = topology.zone(id);
            let boot_id = health.machines.get(&id);
            let site = Site {
                zone: zone.map(|zone| *zones.entry(zone).or_insert(id)),
                machine: boot_id.map_or(id, |boot| *machines.entry((zone, boot)).or_insert(id)),
                in_leader_zone: zone.is_some() && zone == topology.leader_zone.as_ref(),
            };
            (id, site)
        });
        Self(sites.collect())
    }

    pub(super) fn site(&self, node: NodeId) -> Site {
        let unknown = Site { zone: None, machine: node, in_leader_zone: false };
        self.0.get(&node).copied().unwrap_or(unknown)
    }

    /// Counts the nodes among `others` that run on the same machine as `node`.
    pub(super) fn colocated(
        &self,
        node: NodeId,
        others: impl IntoIterator<Item = NodeId>,
    ) -> usize {
        let machine = self.site(node).machine;
        others.into_iter().filter(|id| self.site(*id).machine == machine).count()
    }

    /// Adds up the zone costs of a set, for a comparison with another set of the same size.
    pub(super) fn zone_cost(&self, nodes: &BTreeSet<NodeId>, cap: usize) -> usize {
        let mut sites = Vec::new();
        let mut sum = 0;
        for site in nodes.iter().map(|id| self.site(*id)) {
            sum += site.cost(site.neighbours(&sites), cap).zone as usize;
            sites.push(site);
        }
        sum
    }

    /// Greedily picks the `count` nodes with the lowest rank. `rank` receives a node, and the cost
    /// of adding it to those already picked.
    pub(super) fn choose<R: Ord>(
        &self,
        mut nodes: Vec<NodeId>,
        count: usize,
        cap: usize,
        rank: impl Fn(NodeId, Cost) -> R,
    ) -> Vec<NodeId> {
        let mut chosen = Vec::new();
        let mut sites = Vec::new();
        while chosen.len() < count {
            let best = nodes.iter().copied().min_by_key(|id| {
                let site = self.site(*id);
                rank(*id, site.cost(site.neighbours(&sites), cap))
            });
            let Some(best) = best else { break };
            nodes.retain(|id| *id != best);
            chosen.push(best);
            sites.push(self.site(best));
        }
        chosen
    }
}
