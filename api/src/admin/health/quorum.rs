//! Determines whether a group's live voters reach each other and form a majority.

use super::report::{GroupHealth, NodeHealth};

/// Returns how many more voters may fail, or `None` if the group has no majority.
pub(super) fn spare_voters(group: &GroupHealth, nodes: &[NodeHealth]) -> Option<usize> {
    connected_voters(group, nodes).checked_sub(crate::majority::size(group.voters().count()))
}

/// Returns the most live voters that any one of them reaches, including itself. In a partition, all
/// voters may be up without forming a majority.
fn connected_voters(group: &GroupHealth, nodes: &[NodeHealth]) -> usize {
    let is_live =
        |node: &&NodeHealth| group.voters().any(|voter| voter.up && voter.node == node.name);
    let live: Vec<_> = nodes.iter().filter(is_live).collect();
    let counts = live.iter().map(|from| live.iter().filter(|to| reaches(from, to)).count());
    counts.max().unwrap_or(0)
}

/// Returns whether one live node reaches another, as far as the responses show.
pub(super) fn reaches(from: &NodeHealth, to: &NodeHealth) -> bool {
    match from.ready {
        Some(_) => !to.unreachable_from.contains(&from.name),
        // The node was not queried, so only the opposite direction is known.
        None => !from.unreachable_from.contains(&to.name),
    }
}
