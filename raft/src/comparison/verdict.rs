//! Decides what the digests of a group's replicas at one log index say about one of them.

use std::collections::{BTreeMap, BTreeSet};

use api::NodeId;
use api::majority::{self, Voters};

/// The hash of each part of a state, by the part's name.
pub(super) type Parts = BTreeMap<String, u64>;

/// What another voter has at the same log index.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Witness {
    pub(super) parts: Parts,
    /// The node that its state is an unconfirmed copy of.
    pub(super) source: Option<NodeId>,
}

/// How a replica differs from others.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The replicas that it differs from.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The names of the parts that differ.
    pub(super) parts: BTreeSet<String>,
    /// The replicas that agree with each other against it, if they are a majority of the voters.
    pub(super) majority: Option<BTreeSet<NodeId>>,
}

/// Returns how `own` differs from the `others`, or `None` if all are equal.
pub(super) fn difference(
    me: NodeId,
    own: &Parts,
    others: &BTreeMap<NodeId, Witness>,
    voters: &Voters,
) -> Option<Difference> {
    let mut factions = BTreeMap::<&Parts, BTreeSet<NodeId>>::new();
    for (node, other) in others.iter().filter(|(_, other)| other.parts != *own) {
        factions.entry(&other.parts).or_default().insert(*node);
    }
    if factions.is_empty() {
        return None;
    }

    // An empty part has no hash, so only one side may name it.
    let mut parts = BTreeSet::new();
    for other in factions.keys() {
        let names = own.keys().chain(other.keys());
        parts.extend(names.filter(|name| own.get(*name) != other.get(*name)).cloned());
    }

    let nodes = factions.values().flatten().copied().collect();

    // Otherwise, one wrong replica and its copy would outvote a correct one.
    let is_independent = |id: NodeId| {
        others.get(&id).is_some_and(|other| other.source.is_none_or(|source| source == me))
    };
    let is_majority = |faction: &BTreeSet<_>| {
        majority::agrees(voters, |id| faction.contains(&id) && is_independent(id))
    };
    let majority = factions.into_values().find(is_majority);
    Some(Difference { nodes, parts, majority })
}

/// Whether a copy of `source` is a witness of its own from now on.
///
/// A majority must be equal to it. Copies of one wrong state would confirm each other, so that
/// majority also needs a replica that owes nothing to the source, unless all voters are equal.
pub(super) fn confirms(
    me: NodeId,
    source: NodeId,
    own: &Parts,
    others: &BTreeMap<NodeId, Witness>,
    voters: &Voters,
) -> bool {
    let is_equal = |id| id == me || others.get(&id).is_some_and(|other| other.parts == *own);
    let is_independent = |(id, other): (&NodeId, &Witness)| {
        *id != source && other.source.is_none() && other.parts == *own
    };

    majority::agrees(voters, is_equal)
        && (others.iter().any(is_independent) || majority::ids(voters).into_iter().all(is_equal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn parts(rows: u64) -> Parts {
        [("rows".to_owned(), rows), ("shards".to_owned(), 7)].into()
    }

    fn witness(rows: u64) -> Witness {
        Witness { parts: parts(rows), source: None }
    }

    /// Compares node 1, whose rows hash to 0, with the nodes from 2 on.
    fn compare(others: &[u64], voters: &[&[u64]]) -> Option<Difference> {
        let others = (2..).map(NodeId).zip(others.iter().copied().map(witness)).collect();
        let voters: Vec<_> = voters.iter().map(|set| nodes(set)).collect();
        difference(NodeId(1), &parts(0), &others, &voters)
    }

    fn majority(others: &[u64], voters: &[&[u64]]) -> Option<BTreeSet<NodeId>> {
        compare(others, voters).unwrap().majority
    }

    #[test]
    fn equal_replicas_have_no_difference() {
        assert_eq!(compare(&[0, 0], &[&[1, 2, 3]]), None);
    }

    #[test]
    fn a_replica_is_outvoted_only_by_a_majority_that_agrees() {
        let (three, five) = ([1, 2, 3], [1, 2, 3, 4, 5]);
        assert_eq!(majority(&[9, 9], &[&three]), Some(nodes(&[2, 3])));
        assert_eq!(majority(&[9, 8, 9, 9], &[&five]), Some(nodes(&[2, 4, 5])));

        assert_eq!(majority(&[9], &[&three]), None, "one of three is silent");
        assert_eq!(majority(&[9, 0], &[&three]), None, "the other one is the minority");
        assert_eq!(majority(&[9, 8], &[&three]), None, "all differ");
        assert_eq!(majority(&[9, 9], &[&five]), None, "two of five are silent");
        assert_eq!(majority(&[9], &[&[1, 2]]), None, "two voters");
    }

    #[test]
    fn a_copy_counts_only_against_its_source() {
        let majority_with_copy_of = |source| {
            let copy = Witness { source: Some(NodeId(source)), ..witness(9) };
            let others = [(NodeId(2), witness(9)), (NodeId(3), copy)].into();
            difference(NodeId(1), &parts(0), &others, &[nodes(&[1, 2, 3])]).unwrap().majority
        };

        assert_eq!(majority_with_copy_of(2), None);
        assert_eq!(majority_with_copy_of(1), Some(nodes(&[2, 3])));
    }

    #[test]
    fn a_copy_is_confirmed_by_an_equal_majority_that_is_more_than_its_source_and_copies() {
        // Node 1 is a copy of node 2. `c` is another equal copy, and `-` a silent voter.
        for (others, expected) in [
            ("==cx", true),
            ("==--", true),
            ("x=c-", true),
            ("=ccc", true),
            ("=cc-", false),
            ("=ccx", false),
            ("x=xx", false),
        ] {
            let witnesses = (2..).map(NodeId).zip(others.chars()).filter(|(_, sign)| *sign != '-');
            let witnesses = witnesses.map(|(id, sign)| {
                let source = (sign == 'c').then_some(NodeId(2));
                (id, Witness { source, ..witness(u64::from(sign == 'x')) })
            });
            let voters = [nodes(&[1, 2, 3, 4, 5])];
            let found = confirms(NodeId(1), NodeId(2), &parts(0), &witnesses.collect(), &voters);
            assert_eq!(found, expected, "{others}");
        }
    }

    #[test]
    fn a_joint_membership_needs_both_majorities() {
        let joint: [&[u64]; 2] = [&[1, 2, 3], &[1, 3, 4]];
        assert_eq!(majority(&[9, 9, 0], &joint), None);
        assert_eq!(majority(&[9, 9, 9], &joint), Some(nodes(&[2, 3, 4])));
    }

    #[test]
    fn a_difference_names_its_parts_including_those_that_one_side_lacks() {
        let mut other = witness(9);
        other.parts.insert("fences".to_owned(), 1);
        let others = [(NodeId(2), other), (NodeId(3), witness(0))].into();

        let found = difference(NodeId(1), &parts(0), &others, &[nodes(&[1, 2, 3])]).unwrap();

        assert_eq!(found.nodes, nodes(&[2]));
        assert_eq!(Vec::from_iter(found.parts), ["fences", "rows"]);
    }
}
