//! Checks how groups and leaders are spread over zones.
//!
//! The checks share no code with the placement policy. They take the zones from the nodes'
//! settings and the memberships from the groups' own logs, and compute the optimum by counting.

use std::collections::BTreeMap;
use std::time::Duration;

use api::topology::{Topology, Zone};
use api::{GroupId, NodeId};

use crate::quiescence::same;
use crate::testbed::Testbed;

/// How long leaders may take to reach the leader zone. Its nodes must be fit for 30 s first.
pub const LEADERS_MAX: Duration = Duration::from_secs(70);

/// The zone of each active node.
type Zones = BTreeMap<NodeId, &'static str>;

/// Checks that the topology has the nodes' zones, that each group has the least possible excess
/// (ZONE-1), and that each has a voter in the leader zone. All nodes must be up.
pub fn check_placement(testbed: &Testbed<'_>) -> Result<(), String> {
    let topology = &testbed.meta().topology;
    let mut zones = Zones::new();
    for node in testbed.present().into_iter().map(|n| testbed.node(n)) {
        let (id, record) = topology.named(&node.name).ok_or("a node is not registered")?;
        same(
            &format!("zone of {}", node.name),
            record.zone.as_ref().map(Zone::as_str),
            node.zone(),
        )?;
        if topology.active().any(|active| active == id) {
            zones.extend(node.zone().map(|zone| (id, zone)));
        }
    }
    // Balancing by zone needs the zones of all nodes.
    if zones.len() < topology.active().count() {
        return Ok(());
    }
    topology.groups.keys().try_for_each(|gid| {
        check_group(testbed, topology, &zones, *gid).map_err(|what| format!("group {gid}: {what}"))
    })
}

fn check_group(
    testbed: &Testbed<'_>,
    topology: &Topology,
    zones: &Zones,
    gid: GroupId,
) -> Result<(), String> {
    let replica = testbed.nodes.iter().find_map(|node| node.replica(gid)).ok_or("no replica")?;
    let membership = replica.handle.metrics().membership_config;
    let voters = Vec::from_iter(membership.voter_ids().filter_map(|id| zones.get(&id).copied()));
    let replicas = Vec::from_iter(membership.nodes().filter_map(|(id, _)| zones.get(id).copied()));
    let available = Vec::from_iter(zones.values().copied());
    check_excess(&voters, &available, voters.len())?;
    check_excess(&replicas, &available, voters.len())?;
    match topology.leader_zone.as_ref().map(Zone::as_str) {
        Some(zone) if available.contains(&zone) && !voters.contains(&zone) => {
            Err(format!("the leader zone is {zone}, but the voters are in {voters:?}"))
        }
        _ => Ok(()),
    }
}

/// Fails if as many of the `available` nodes could have less excess than the `chosen` ones. Both
/// lists have the zone of each node.
fn check_excess(chosen: &[&str], available: &[&str], voters: usize) -> Result<(), String> {
    let cap = (voters.saturating_sub(1) / 2).max(1);
    if within_cap(chosen, cap) < within_cap(available, cap).min(chosen.len()) {
        return Err(format!("ZONE-1: {chosen:?} of {available:?}, with a cap of {cap}"));
    }
    Ok(())
}

/// Counts the nodes, but at most `cap` in each zone.
fn within_cap(zones: &[&str], cap: usize) -> usize {
    let mut sorted = zones.to_vec();
    sorted.sort_unstable();
    sorted.chunk_by(|one, other| one == other).map(|zone| zone.len().min(cap)).sum()
}

/// Returns how many groups, including the meta group, a node in `zone` leads.
pub fn leaders_in(testbed: &Testbed<'_>, zone: &str) -> usize {
    let nodes = testbed.nodes.iter().filter(|node| node.zone() == Some(zone));
    let clusters = nodes.filter_map(|node| node.running()?.cluster().ok());
    let counts = clusters.map(|cluster| {
        cluster.view().groups.values().filter(|group| group.leader() == Some(cluster.me)).count()
    });
    counts.sum()
}

/// Returns whether all leaders are in the leader zone, if one is set.
pub fn leaders_are_placed(testbed: &Testbed<'_>) -> bool {
    let topology = &testbed.meta().topology;
    let leads_all = |zone: &Zone| leaders_in(testbed, zone.as_str()) == topology.groups.len();
    // A node that has yielded gets no leader back for ten minutes.
    let is_avoided = |zone: &Zone| {
        let mut members = testbed.nodes.iter().filter(|node| node.zone() == Some(zone.as_str()));
        members.any(|node| node.inspect(|control| control.node().avoids_leading()) == Some(true))
    };
    topology.leader_zone.as_ref().is_none_or(|zone| leads_all(zone) || is_avoided(zone))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_is_accepted_only_if_it_is_unavoidable() {
        let available = ["a", "a", "a", "a", "b", "c"];
        assert!(check_excess(&["a", "b", "c"], &available, 3).is_ok());
        assert!(check_excess(&["a", "b", "a"], &available, 3).is_err());
        assert!(check_excess(&["a", "b", "a", "c"], &available, 3).is_ok());
        assert!(check_excess(&["a", "a", "a", "b", "c"], &available, 5).is_ok());
        assert!(check_excess(&["a", "a", "a", "a", "c"], &available, 5).is_err());
    }
}
