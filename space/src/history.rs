//! Decides how much history fits into a disk or a map.
//!
//! History may be at most twice as large as the space that is left for writes. It therefore gives
//! way gradually as the space runs out, and leaves some for the snapshots that hold copies of it.
//! The largest histories are cut first.
//!
//! The result is a size limit rather than an amount to trim, so that acting on an old measurement
//! twice does no harm.

use std::time::Duration;

use api::metrics::DiskSpace;

use crate::usage::{Histories, Usage};

/// While a disk stays below its reserve, the budget for history is halved at this interval. The
/// pages that trimming frees in one state do not help the other files.
pub(crate) const HALVING_SECONDS: u64 = 4;

/// This much history stays in any case. Trimming it would fail watches, and free next to nothing.
const BUDGET_BYTES_MIN: u64 = 4 << 20;

/// Returns the most history that a collection may keep in one group, if the disk limits that.
pub(crate) fn limit_on_disk(
    disk: DiskSpace,
    usage: &Usage,
    histories: &Histories,
    short_for: Duration,
) -> Option<u64> {
    let histories: Vec<_> = histories.values().flatten().copied().collect();
    let reusable_bytes = usage.states.values().map(|state| state.reusable_bytes()).sum();
    let spare_bytes = spare_bytes(disk).saturating_add_unsigned(reusable_bytes);
    let budget_bytes = budget(histories.iter().sum(), spare_bytes);

    let halvings = u32::try_from(short_for.as_secs() / HALVING_SECONDS).unwrap_or(u32::MAX);
    limit(histories, budget_bytes.unbounded_shr(halvings))
}

/// The free space above the reserve, which is negative below it.
pub(crate) fn spare_bytes(disk: DiskSpace) -> i64 {
    disk.free_bytes.cast_signed().saturating_sub_unsigned(disk.reserve_bytes)
}

/// Returns how much of `history_bytes` may stay, given `spare_bytes` for further writes. Those are
/// negative if writes are already rejected. Trimmed history adds to the spare space.
pub(crate) fn budget(history_bytes: u64, spare_bytes: i64) -> u64 {
    history_bytes.saturating_add_signed(spare_bytes) / 3 * 2
}

/// Returns the size to which the largest `histories` must be cut so that all fit the budget, or
/// `None` if they already do.
pub(crate) fn limit(mut histories: Vec<u64>, budget_bytes: u64) -> Option<u64> {
    histories.sort_unstable();
    let mut left_bytes = budget_bytes.max(BUDGET_BYTES_MIN);
    for (smaller, bytes) in histories.iter().enumerate() {
        let share = left_bytes / (histories.len() - smaller) as u64;
        if *bytes > share {
            return Some(share);
        }
        left_bytes -= bytes;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_budget_is_twice_the_spare_space_after_trimming() {
        assert_eq!(budget(600, 300), 600);
        assert_eq!(budget(900, 0), 600);
        assert_eq!(budget(900, -300), 400);
        assert_eq!(budget(100, -300), 0);
    }

    #[test]
    fn the_largest_histories_are_cut_first() {
        let histories = || vec![100 * MIB, 10 * MIB, 40 * MIB];
        assert_eq!(limit(histories(), 150 * MIB), None);
        assert_eq!(limit(histories(), 120 * MIB), Some(70 * MIB));
        assert_eq!(limit(histories(), 70 * MIB), Some(30 * MIB));
        assert_eq!(limit(histories(), 15 * MIB), Some(5 * MIB));
    }

    #[test]
    fn a_little_history_stays_without_any_space() {
        assert_eq!(limit(vec![MIB, 2 * MIB], 0), None);
        assert_eq!(limit(vec![MIB, 50 * MIB], 0), Some(3 * MIB));
    }
}
