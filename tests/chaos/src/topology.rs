//! Checks the placement of replicas and shards.
//!
//! The rules come from the manual and share no code with the product.

use std::collections::BTreeSet;

use api::ShardSet;
use api::cluster::{GroupState, Map, Node, NodeState, Overview, Replica, Role};
use api::status::Status;

/// The names of a group's voters.
pub fn voters(overview: &Overview, gid: u32) -> Vec<&str> {
    let votes = |node: &&Node| node.replicas.contains(&Replica { gid, role: Role::Voter });
    overview.nodes.iter().filter(votes).map(|node| node.name.as_str()).collect()
}

/// The groups that have a replica on a node.
pub fn groups(node: &Node) -> BTreeSet<u32> {
    node.replicas.iter().map(|replica| replica.gid).collect()
}

/// Checks that no replica has to move, and that every group satisfies `cluster.replicas`.
///
/// # Errors
///
/// Describes the first unmet condition.
pub fn is_stable(overview: &Overview, replicas: usize) -> Result<(), String> {
    if !overview.steps.is_empty() {
        return Err(format!("steps are left: {:?}", overview.steps));
    }
    let usable = overview.nodes.iter().filter(|node| node.state != NodeState::Drained);
    let wanted = replicas.min(usable.count());
    let odd = wanted.saturating_sub(1) | 1;
    for gid in overview.groups.iter().map(|group| group.gid) {
        let held = overview.nodes.iter().filter(|node| groups(node).contains(&gid)).count();
        let has = (held, voters(overview, gid).len());
        // Every node follows the meta group.
        let needs = (if gid == 0 { overview.nodes.len() } else { wanted }, odd);
        if has != needs {
            return Err(format!("group {gid}: replicas and voters are {has:?}, not {needs:?}"));
        }
    }
    Ok(())
}

/// Checks that a node has this overview and runs exactly the replicas assigned to it.
///
/// # Errors
///
/// Describes the first unmet condition.
pub fn is_followed(overview: &Overview, status: &Status) -> Result<(), String> {
    let name = &status.node;
    let Overview { version, steps, .. } =
        status.cluster.as_ref().ok_or("a node is not a member")?;
    // Other nodes report no steps for a node that has not contacted them yet.
    if *version != overview.version || !steps.is_empty() {
        return Err(format!("{name} is at topology {version} of {}: {steps:?}", overview.version));
    }
    let node = overview.node(name).filter(|node| node.node_id == status.node_id);
    let placed =
        groups(node.ok_or_else(|| format!("{name} is not a member as {}", status.node_id))?);
    let open: BTreeSet<_> = status.groups.iter().map(|group| group.gid).collect();
    match open == placed {
        true => Ok(()),
        false => Err(format!("{name} runs groups {open:?}, not {placed:?}")),
    }
}

/// Checks that no shard has to move, all groups are active, and replicas are spread evenly.
///
/// # Errors
///
/// Describes the first unmet condition.
pub fn is_settled(overview: &Overview) -> Result<(), String> {
    let Overview { nodes, groups, transfers, .. } = overview;
    if !transfers.is_empty() || groups.iter().any(|group| group.state != GroupState::Active) {
        return Err(format!("{transfers:?} are left among {groups:?}"));
    }
    are_even("replicas of the nodes", nodes.iter().map(|node| node.replicas.len()))
}

/// Checks that every shard has one owner, pins are honoured, and unpinned shards are spread evenly.
///
/// # Errors
///
/// Describes the first unmet condition.
pub fn is_balanced(map: &Map) -> Result<(), String> {
    let mut left = ShardSet::ALL;
    for group in &map.groups {
        if !(group.shards - left).is_empty() || !(group.pinned - group.shards).is_empty() {
            return Err(format!("{group:?} shares a shard, or lacks a pinned one"));
        }
        left = left - group.shards;
    }
    if !left.is_empty() {
        return Err(format!("shards {left} have no group"));
    }
    are_even(
        "unpinned shards of the groups",
        map.groups.iter().map(|it| (it.shards - it.pinned).len()),
    )
}

fn are_even(what: &str, counts: impl Iterator<Item = usize>) -> Result<(), String> {
    let counts = Vec::from_iter(counts);
    match counts.iter().min().zip(counts.iter().max()) {
        Some((least, most)) if most - least > 1 => Err(format!("the {what} are {counts:?}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use api::cluster::Role::{Learner, Voter};
    use api::cluster::{Group, MapGroup};

    use super::*;

    fn overview(roles: &[Role]) -> Overview {
        let node = |&role| Node { replicas: vec![Replica { gid: 1, role }], ..Node::default() };
        let groups = vec![Group { gid: 1, ..Group::default() }];
        Overview { nodes: roles.iter().map(node).collect(), groups, ..Overview::default() }
    }

    #[test]
    fn a_map_is_balanced_with_every_shard_once_and_pinned_ones_aside() {
        let group = |shards: &str, pinned: &str| MapGroup {
            shards: shards.parse().unwrap(),
            pinned: pinned.parse().unwrap(),
            ..MapGroup::default()
        };
        for (first, pinned, second, balanced) in [
            ("0-511", "", "512-1023", true),
            ("0-512", "7", "513-1023", true),
            ("0-512", "", "513-1023", false),
            ("0-512", "", "512-1023", false),
            ("0-510", "", "512-1023", false),
            ("0-511", "600", "512-1023", false),
        ] {
            let map =
                Map { groups: vec![group(first, pinned), group(second, "")], ..Map::default() };
            assert_eq!(is_balanced(&map).is_ok(), balanced, "{map:?}");
        }
    }

    #[test]
    fn four_nodes_are_stable_only_with_three_voters_and_a_learner() {
        assert_eq!(is_stable(&overview(&[Voter, Voter, Voter, Learner]), 5), Ok(()));
        assert!(is_stable(&overview(&[Voter; 4]), 5).is_err());
        assert!(is_stable(&overview(&[Voter, Voter, Voter, Learner]), 3).is_err());
    }
}
