//! The disk space that a command takes, as its group's state estimates it, and whether it fits.

use crate::shares::STEP_PARTS;

/// No command's deletes take more than this.
pub const DELETE_BYTES_MAX: u64 = 2 << 30;

/// The space that a command's deletes take, until their history is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteCost {
    /// The estimate.
    pub bytes: u64,
    /// Whether the client could delete the same rows in smaller steps.
    pub is_divisible: bool,
}

/// The space that a command's writes take, besides their new values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCost {
    /// The keys, and the old rows in the history.
    pub added_bytes: u64,
    /// The pages that are copied. Later commands reuse those, so these do not add up.
    pub copied_bytes: u64,
}

/// The space that a majority of a group's voters has for commands whose cost is estimated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceBudget {
    /// What deletes may take at a time. It is 0 below the floor.
    pub(crate) step_bytes: u64,
    /// All space above the floor.
    pub(crate) whole_bytes: u64,
    /// What recent deletes may have taken since these were measured.
    pub(crate) pending_bytes: u64,
}

impl SpaceBudget {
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
    pub(crate) fn covers_write(self, cost: WriteCost) -> bool {
        cost.added_bytes + cost.copied_bytes <= self.step_bytes.max(self.whole_bytes / STEP_PARTS)
    }

    /// Whether the delete fits. One that cannot be divided may exceed a step.
    pub(crate) fn covers(self, cost: DeleteCost) -> bool {
        let limit_bytes =
            if cost.is_divisible { self.step_bytes } else { self.step_bytes.max(self.whole_bytes) };
        self.left_bytes() > 0 && self.pending_bytes + cost.bytes <= limit_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
