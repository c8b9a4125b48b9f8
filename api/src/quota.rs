//! Decides what counts against a collection's quota, and when writes stop.
//!
//! Rows and leases count. History does not, because deleting rows adds to it, and must let writes
//! resume. It is trimmed to the part of the quota that the rows leave instead.

use serde::{Deserialize, Serialize};

use crate::query::Stats;
use crate::size::approximate;

/// What a row or a lease counts besides its key and value, so that tiny ones are not free.
const ROW_OVERHEAD_BYTES: u64 = 64;

/// From this share of its quota on, a collection is reported. The alert rule has the same limit.
const WARNING_PERCENT: u128 = 80;

/// History may always take 1/n of the quota, and at least [`HISTORY_BYTES_MIN`]. Watches and the
/// results of retried transactions need it even in a full collection.
const HISTORY_PARTS: u64 = 8;
const HISTORY_BYTES_MIN: u64 = 4 << 20;

/// How far trimming may lag before writes stop. The history of the largest transaction fits.
const TRIM_BACKLOG_BYTES_MAX: u64 = 256 << 20;

/// A collection's quota, and how much of it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct QuotaUsage {
    /// The quota.
    pub max_bytes: u64,
    /// The length of all keys and values, plus 64 bytes for each row and lease.
    pub used_bytes: u64,
    /// The size of the history, which is trimmed to fit the rest of the quota.
    pub history_bytes: u64,
    /// Whether writes that add data are rejected.
    pub exceeded: bool,
}

impl QuotaUsage {
    /// Compares a collection's size with its quota.
    pub fn new(max_bytes: u64, stats: Stats) -> Self {
        let used_bytes = stats.bytes + ROW_OVERHEAD_BYTES * (stats.rows + stats.leases);
        let history_bytes = stats.history_bytes;
        let usage = Self { max_bytes, used_bytes, history_bytes, exceeded: false };
        let backlog_bytes = history_bytes.saturating_sub(usage.history_bytes_max());
        let exceeded = used_bytes >= max_bytes || backlog_bytes > TRIM_BACKLOG_BYTES_MAX;
        Self { exceeded, ..usage }
    }

    /// The part of the quota that rows and leases do not use.
    pub fn free_bytes(&self) -> u64 {
        self.max_bytes.saturating_sub(self.used_bytes)
    }

    /// The size to which the collection's history is trimmed.
    pub fn history_bytes_max(&self) -> u64 {
        self.free_bytes().max(self.max_bytes / HISTORY_PARTS).max(HISTORY_BYTES_MIN)
    }

    /// Whether the operator should be warned.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.exceeded
            || 100 * u128::from(self.used_bytes) >= WARNING_PERCENT * u128::from(self.max_bytes)
    }

    /// Says how full the collection is, and what to do about it.
    pub(crate) fn describe(&self, collection: &str) -> String {
        let max = approximate(self.max_bytes);
        if self.exceeded && self.free_bytes() > 0 {
            return format!(
                "the collection {collection:?} has more history than fits its quota of {max}; \
                 writes resume once that is trimmed"
            );
        }
        let used = approximate(self.used_bytes);
        let effect = if self.exceeded { ", and rejects writes" } else { "" };
        format!(
            "the collection {collection:?} uses {used} of its quota of {max}{effect}; delete rows, \
             or raise the quota with `rdbctl collections set NAME --quota SIZE`"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn usage(rows_mib: u64, history_mib: u64) -> QuotaUsage {
        let bytes = rows_mib * MIB;
        let history_bytes = history_mib * MIB;
        QuotaUsage::new(800 * MIB, Stats { bytes, history_bytes, ..Stats::default() })
    }

    #[test]
    fn the_warning_comes_before_writes_stop() {
        assert!(!usage(639, 0).is_nearly_full());
        assert!(usage(640, 0).is_nearly_full());
        assert!(!usage(799, 0).exceeded);
        assert!(usage(800, 0).exceeded);
    }

    #[test]
    fn history_gets_the_rest_and_stops_writes_only_if_trimming_lags() {
        assert_eq!(usage(300, 0).history_bytes_max(), 500 * MIB);
        assert_eq!(usage(900, 0).history_bytes_max(), 100 * MIB);
        assert!(!usage(300, 756).exceeded);
        assert!(usage(300, 757).exceeded);
    }

    #[test]
    fn empty_rows_and_leases_count() {
        assert!(QuotaUsage::new(640, Stats { rows: 5, leases: 5, ..Stats::default() }).exceeded);
    }
}
