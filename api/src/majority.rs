//! Majority quorums. Every quorum that rdb computes outside of openraft uses this module.

use std::collections::BTreeSet;

use crate::NodeId;

/// A group's voters: one set, or the old and the new one while its membership is joint.
pub type Voters = [BTreeSet<NodeId>];

/// Returns the size of the smallest majority of `count` voters.
pub const fn size(count: usize) -> usize {
    count / 2 + 1
}

/// Returns whether `agrees` holds for a majority of each voter set. Learners never count, and the
/// result is false if there are no voters.
pub fn agrees(voters: &Voters, agrees: impl Fn(NodeId) -> bool) -> bool {
    let agreed = |set: &BTreeSet<NodeId>| set.iter().filter(|id| agrees(**id)).count();
    !voters.is_empty() && voters.iter().all(|set| agreed(set) >= size(set.len()))
}

/// Returns the union of the voter sets.
pub fn ids(voters: &Voters) -> BTreeSet<NodeId> {
    voters.iter().flatten().copied().collect()
}
