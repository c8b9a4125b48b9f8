//! Majority: when do enough nodes agree? Every quorum of rdb's own is computed here.

use std::collections::BTreeSet;

use crate::NodeId;

/// A group's voters: one set, or the old and the new one while its membership is joint.
pub type Voters = [BTreeSet<NodeId>];

/// The smallest majority of so many.
#[must_use]
pub const fn of(count: usize) -> usize {
    count / 2 + 1
}

/// Whether a majority of each set agrees. Learners never count, and no voters are no majority.
pub fn agrees(voters: &Voters, agrees: impl Fn(NodeId) -> bool) -> bool {
    let agreed = |set: &BTreeSet<NodeId>| set.iter().filter(|id| agrees(**id)).count();
    !voters.is_empty() && voters.iter().all(|set| agreed(set) >= of(set.len()))
}

/// The voters of all sets.
#[must_use]
pub fn ids(voters: &Voters) -> BTreeSet<NodeId> {
    voters.iter().flatten().copied().collect()
}
