//! Picks the node's memory limit, and applies the settings that override its budgets.

use std::ops::RangeInclusive;

use platform::cgroup;
use runtime::memory::{LIMIT_BYTES_DEFAULT, NodeMemory};
use server::options::WATCHES_DEFAULT;

use super::{Checker, WATCHES_MAX};
use crate::config::setting::{LIMITS_MEMORY, LIMITS_WATCHES_MAX, STORAGE_MEMORY_BUDGET};

/// With less, the groups of a node commit so often that the budget costs more than it saves.
const STORAGE_BUDGETS: RangeInclusive<u64> = 16 << 20..=1 << 40;

/// The lowest limit leaves the lowest storage budget.
const LIMITS: RangeInclusive<u64> = 64 << 20..=1 << 44;

pub(super) fn budgets(check: &mut Checker<'_>) -> NodeMemory {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let limit = match check.merged.value(&LIMITS_MEMORY) {
        Some(_) => Some(check.within(&LIMITS_MEMORY, LIMITS)),
        None => cgroup::memory_limit().map(|bytes| bytes.max(*LIMITS.start())),
    };
    let mut memory = limit.map(size).map(NodeMemory::new).unwrap_or_default();
    if check.merged.value(&STORAGE_MEMORY_BUDGET).is_some() {
        memory.storage_bytes = size(check.within(&STORAGE_MEMORY_BUDGET, STORAGE_BUDGETS));
    }
    memory
}

/// An idle watch takes memory that no budget covers, so a small node allows fewer by default.
pub(super) fn watches_max(check: &mut Checker<'_>, memory: &NodeMemory) -> usize {
    if check.merged.value(&LIMITS_WATCHES_MAX).is_none() {
        return (memory.limit_bytes / (LIMIT_BYTES_DEFAULT / WATCHES_DEFAULT)).min(WATCHES_DEFAULT);
    }
    usize::try_from(check.within(&LIMITS_WATCHES_MAX, 1..=WATCHES_MAX)).unwrap_or(usize::MAX)
}
