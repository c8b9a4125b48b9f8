//! Chooses among the surviving copies of one shard.
//!
//! A shard's sequence counts its changes and only increases, even when the shard moves. So it
//! orders the copies of all groups, and two copies with the same sequence have the same rows.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::GroupId;

/// One replica's copy of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShardCopy {
    /// The replica's position in the list of all replicas.
    pub(super) replica: usize,
    pub(super) group: GroupId,
    pub(super) sequence: u64,
    /// Whether no replica of the group has got further in the log.
    pub(super) is_newest: bool,
    /// Whether the replay has left out commands for the shard, because it is damaged.
    pub(super) is_outdated: bool,
    /// How many rows are known to be lost, or `None` if the copy is intact.
    pub(super) lost_rows: Option<u64>,
}

/// How a chosen copy compares with what the survivors had before any damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// It is intact, and has every change.
    Current,
    /// It is intact, but may lack changes.
    Older,
    /// It is damaged.
    Partial,
}

/// Returns the newest intact copy, or else the best damaged one. `copies` must not be empty.
pub(super) fn choose(copies: &[ShardCopy]) -> (ShardCopy, Condition) {
    let latest = latest_sequence(copies);
    let condition = |copy: &ShardCopy| match copy.lost_rows {
        Some(_) => Condition::Partial,
        None if Some(copy.sequence) == latest => Condition::Current,
        None => Condition::Older,
    };

    let rank = |copy: &&ShardCopy| {
        let is_current = condition(copy) == Condition::Current;
        // A copy from before the shard's first write is intact, but saves nothing.
        let is_useful = copy.lost_rows.is_none() && copy.sequence > 0;
        (is_current, is_useful, copy.sequence, Reverse(copy.lost_rows), copy.is_newest, copy.group)
    };
    let best = copies.iter().rev().max_by_key(rank).expect("a shard has a copy");
    (*best, condition(best))
}

/// Returns the shard's sequence in the newest replicas, or [`u64::MAX`] if damage hides it.
fn latest_sequence(copies: &[ShardCopy]) -> Option<u64> {
    let mut by_group = BTreeMap::new();
    for copy in copies.iter().filter(|copy| copy.is_newest) {
        let known = by_group.entry(copy.group).or_insert(u64::MAX);
        if !copy.is_outdated {
            *known = copy.sequence;
        }
    }
    by_group.into_values().max()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEWEST: ShardCopy = ShardCopy {
        replica: 0,
        group: GroupId(1),
        sequence: 9,
        is_newest: true,
        is_outdated: false,
        lost_rows: None,
    };
    const DAMAGED: ShardCopy = ShardCopy { lost_rows: Some(1), ..NEWEST };
    const LAGGING: ShardCopy = ShardCopy { replica: 1, is_newest: false, ..NEWEST };

    #[test]
    fn a_lagging_copy_is_current_only_if_the_shard_has_not_changed_since() {
        assert_eq!(choose(&[DAMAGED, LAGGING]), (LAGGING, Condition::Current));
        let older = ShardCopy { sequence: 8, ..LAGGING };
        assert_eq!(choose(&[DAMAGED, older]), (older, Condition::Older));
        let outdated = ShardCopy { is_outdated: true, ..DAMAGED };
        assert_eq!(choose(&[outdated, LAGGING]), (LAGGING, Condition::Older));
    }

    #[test]
    fn a_copy_that_skipped_commands_yields_to_one_that_ran_them() {
        let outdated = ShardCopy { sequence: 7, is_outdated: true, replica: 1, ..NEWEST };
        assert_eq!(choose(&[outdated]), (outdated, Condition::Older));
        assert_eq!(choose(&[outdated, NEWEST]), (NEWEST, Condition::Current));
        assert_eq!(choose(&[NEWEST, outdated]), (NEWEST, Condition::Current));
    }

    #[test]
    fn entries_that_a_later_leader_replaced_do_not_count() {
        let replaced = ShardCopy { sequence: 12, ..LAGGING };
        assert_eq!(choose(&[replaced, NEWEST]), (NEWEST, Condition::Current));
    }

    #[test]
    fn the_source_of_a_move_stands_in_for_a_damaged_target() {
        let target = ShardCopy { group: GroupId(2), replica: 1, ..DAMAGED };
        assert_eq!(choose(&[NEWEST, target]), (NEWEST, Condition::Current));
        for written in
            [ShardCopy { sequence: 10, ..target }, ShardCopy { is_outdated: true, ..target }]
        {
            assert_eq!(choose(&[NEWEST, written]), (NEWEST, Condition::Older));
        }
        // The newest replica of the source has given the shard away, and no target survives.
        assert_eq!(choose(&[LAGGING]), (LAGGING, Condition::Older));
    }

    #[test]
    fn without_a_useful_intact_copy_the_smallest_loss_wins() {
        let worse = ShardCopy { lost_rows: Some(30), replica: 2, ..NEWEST };
        let unwritten = ShardCopy { sequence: 0, ..LAGGING };
        assert_eq!(choose(&[worse, unwritten, DAMAGED]), (DAMAGED, Condition::Partial));
    }
}
