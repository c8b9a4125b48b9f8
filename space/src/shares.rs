//! Divides the space between the reserve and the floor among the work that frees space.
//!
//! Deletes grow a state before they shrink it, and its file keeps that size. They may take a
//! quarter of the space at a time, so that writes can resume in the pages that they free. The end
//! of a lease cannot be divided, so writes stop earlier if the largest ones need more than
//! another quarter.

use crate::cost::{DELETE_BYTES_MAX, DeleteCost, WriteCost};

/// The deletes of all groups may take 1/n of the space between the reserve and the floor.
const DELETE_PARTS: u64 = 4;

/// Above the floor, a group may always delete this much at a time.
const DELETE_BYTES_MIN: u64 = 1 << 20;

/// The settings `storage.disk_reserve` and `storage.disk_floor`.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    /// The free space below which the node counts as full.
    pub reserve_bytes: u64,
    /// The free space below which it takes no more entries.
    pub floor_bytes: u64,
}

impl Thresholds {
    /// Returns the reserve of a node whose groups need `lease_end_bytes` for their largest leases.
    pub(super) fn reserve_for(self, lease_end_bytes: u64) -> u64 {
        self.reserve_bytes.saturating_add(lease_end_bytes - self.covered_bytes(lease_end_bytes))
    }

    /// Returns the part of `lease_end_bytes` that the configured reserve covers. It leaves some
    /// credit, or writes could not resume beside a large lease.
    fn covered_bytes(self, lease_end_bytes: u64) -> u64 {
        lease_end_bytes.min(self.reserve_bytes.saturating_sub(self.floor_bytes) / 4)
    }

    /// Returns how much of the reserve writes may use after deletes have freed `bytes` that they
    /// cannot count on: in another group's file, in pages that keep other rows, or behind request
    /// ids. They share their half with the end of leases, because the other half absorbs overshoot.
    pub(super) fn credit_for(self, bytes: u64, lease_end_bytes: u64) -> u64 {
        let half_bytes = self.reserve_bytes.saturating_sub(self.floor_bytes) / 2;
        bytes.min(half_bytes - self.covered_bytes(lease_end_bytes))
    }

    /// Returns what all groups' deletes may take at a time from `free_bytes`.
    pub(super) fn delete_bytes(self, free_bytes: u64) -> u64 {
        let above_reserve = free_bytes.saturating_sub(self.reserve_bytes);
        let within_reserve = (free_bytes - above_reserve).saturating_sub(self.floor_bytes);
        above_reserve + within_reserve / DELETE_PARTS
    }
}

/// Returns what one group's deletes may take at a time: its share of the disk, and half of its own
/// free pages, of which the newest are not reusable yet. History that awaits trimming slows them.
pub(super) fn group_delete_bytes(
    share_bytes: u64,
    reusable_bytes: u64,
    untrimmed_bytes: u64,
) -> u64 {
    (share_bytes + reusable_bytes / 2).saturating_sub(2 * untrimmed_bytes).max(DELETE_BYTES_MIN)
}

/// The space that a majority of a group's voters has for commands whose cost is estimated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceBudget {
    /// What deletes may take at a time. It is 0 below the floor.
    pub(super) step_bytes: u64,
    /// All space above the floor.
    pub(super) whole_bytes: u64,
    /// What recent deletes may have taken since these were measured.
    pub(super) pending_bytes: u64,
}

impl SpaceBudget {
    /// Returns the budget of a follower, which may use all of its `spare_bytes`.
    pub fn for_follower(spare_bytes: u64) -> Self {
        Self { step_bytes: spare_bytes, whole_bytes: spare_bytes, pending_bytes: 0 }
    }

    /// Whether any delete fits, so that none needs an estimate.
    pub fn is_ample(self) -> bool {
        let bytes_max = failpoints::bounds::or_tiny(DELETE_BYTES_MAX, u64::MAX);
        self.left_bytes() >= bytes_max
    }

    /// Returns the cost above which a delete of several rows is rejected.
    pub fn left_bytes(self) -> u64 {
        self.step_bytes.saturating_sub(self.pending_bytes)
    }

    /// Whether the writes of one command fit. They wait for no other command, because they are
    /// admitted only above the reserve. This limit keeps the last one far from the floor.
    pub fn covers_write(self, cost: WriteCost) -> bool {
        cost.added_bytes + cost.copied_bytes <= self.step_bytes.max(self.whole_bytes / DELETE_PARTS)
    }

    /// Whether the delete fits. One that cannot be divided may exceed a step.
    pub(super) fn covers(self, cost: DeleteCost) -> bool {
        let limit_bytes =
            if cost.is_divisible { self.step_bytes } else { self.step_bytes.max(self.whole_bytes) };
        self.left_bytes() > 0 && self.pending_bytes + cost.bytes <= limit_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: Thresholds = Thresholds { reserve_bytes: 500, floor_bytes: 100 };

    #[test]
    fn deletes_get_all_space_above_the_reserve_and_a_quarter_of_the_rest() {
        let budgets = [900, 500, 300, 100, 0].map(|free| THRESHOLDS.delete_bytes(free));
        assert_eq!(budgets, [500, 100, 50, 0, 0]);
    }

    #[test]
    fn the_reserve_grows_with_leases_whose_end_needs_more_than_a_quarter_of_it() {
        assert_eq!([0, 100, 700].map(|bytes| THRESHOLDS.reserve_for(bytes)), [500, 500, 1_100]);
    }

    #[test]
    fn credit_leaves_the_space_for_the_end_of_leases() {
        assert_eq!([0, 50, 700].map(|bytes| THRESHOLDS.credit_for(900, bytes)), [200, 150, 100]);
    }

    #[test]
    fn untrimmed_history_slows_deletes_but_never_stops_them() {
        let budget = |untrimmed: u64| group_delete_bytes(50 << 20, 20 << 20, untrimmed << 20) >> 20;
        assert_eq!([0, 10, 1_000].map(budget), [60, 40, 1]);
    }

    #[test]
    fn a_write_may_take_a_quarter_of_the_space_whatever_is_pending() {
        let budget = SpaceBudget { step_bytes: 10, whole_bytes: 400, pending_bytes: 400 };
        assert!(budget.covers_write(WriteCost { added_bytes: 40, copied_bytes: 60 }));
        assert!(!budget.covers_write(WriteCost { added_bytes: 41, copied_bytes: 60 }));
    }

    #[test]
    fn only_an_indivisible_delete_may_exceed_a_step() {
        let covers = |pending_bytes, bytes, is_divisible| {
            let budget = SpaceBudget { step_bytes: 100, whole_bytes: 400, pending_bytes };
            budget.covers(DeleteCost { bytes, is_divisible })
        };
        assert!(covers(40, 60, true) && !covers(40, 61, true));
        assert!(covers(40, 360, false) && !covers(40, 361, false));
        assert!(!covers(100, 0, false), "it waits for the deletes before it");
    }
}
