//! Topology: are the replicas where they belong?
//!
//! The rules are the manual's, and share no code with the product.

use std::collections::BTreeSet;

use api::cluster::{Node, NodeState, Overview, Replica, Role};
use api::status::Status;

/// The names of a group's voters.
#[must_use]
pub fn voters(overview: &Overview, gid: u32) -> Vec<&str> {
    let votes = |node: &&Node| node.replicas.contains(&Replica { gid, role: Role::Voter });
    overview.nodes.iter().filter(votes).map(|node| node.name.as_str()).collect()
}

/// The groups that have a replica on a node.
#[must_use]
pub fn groups(node: &Node) -> BTreeSet<u32> {
    node.replicas.iter().map(|replica| replica.gid).collect()
}

/// Whether nothing is left to do, and every group has what `cluster.replicas` asks for.
///
/// # Errors
///
/// If not; with what is wrong.
pub fn is_at_rest(overview: &Overview, replicas: usize) -> Result<(), String> {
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

/// Whether a node knows this overview, and runs exactly the replicas that it has there.
///
/// # Errors
///
/// If not; with what is wrong.
pub fn is_followed(overview: &Overview, status: &Status) -> Result<(), String> {
    let name = &status.node;
    let Overview { version, steps, .. } = status.cluster.as_ref().ok_or("a node is no member")?;
    // Others show no steps for a node that they have not heard yet.
    if *version != overview.version || !steps.is_empty() {
        return Err(format!("{name} is at topology {version} of {}: {steps:?}", overview.version));
    }
    let node = overview.node(name).filter(|node| node.node_id == status.node_id);
    let placed = groups(node.ok_or_else(|| format!("{name} is no member as {}", status.node_id))?);
    let open: BTreeSet<_> = status.groups.iter().map(|group| group.gid).collect();
    match open == placed {
        true => Ok(()),
        false => Err(format!("{name} runs groups {open:?}, not {placed:?}")),
    }
}

#[cfg(test)]
mod tests {
    use api::cluster::Group;
    use api::cluster::Role::{Learner, Voter};

    use super::*;

    fn overview(roles: &[Role]) -> Overview {
        let node = |&role| Node { replicas: vec![Replica { gid: 1, role }], ..Node::default() };
        let groups = vec![Group { gid: 1, ..Group::default() }];
        Overview { nodes: roles.iter().map(node).collect(), groups, ..Overview::default() }
    }

    #[test]
    fn four_nodes_rest_with_three_voters_and_a_learner_only() {
        assert_eq!(is_at_rest(&overview(&[Voter, Voter, Voter, Learner]), 5), Ok(()));
        assert!(is_at_rest(&overview(&[Voter; 4]), 5).is_err());
        assert!(is_at_rest(&overview(&[Voter, Voter, Voter, Learner]), 3).is_err());
    }
}
