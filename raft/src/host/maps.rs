//! Admits writes while the LMDB maps of the log and the states have capacity left.
//!
//! `storage.map_size` bounds how much clients may store in each environment. The node measures them
//! periodically. Admission goes by the fullest one, plus the bytes admitted since then.
//!
//! A replica cannot reject a committed entry, however full it is: its free pages may be too
//! fragmented for a long value, and the leader may have a larger bound. So maps are opened several
//! times larger than the bound ([`opened_bytes`]), which costs only address space. An environment
//! that fills even that is given a larger map when it is next opened ([`disk`]).

use std::sync::atomic::{AtomicU64, Ordering};

use api::Unavailable;

/// Tracks how full the maps are.
pub struct Maps {
    map_bytes: u64,
    /// The size of the log at the last measurement.
    log_bytes: AtomicU64,
    /// The size of the fullest environment, log or state, at the last measurement.
    used_bytes: AtomicU64,
    /// The bytes admitted since the last measurement, and in the interval before it. The latter may
    /// not have reached the environments in time to be measured.
    admitted_bytes: [AtomicU64; 2],
}

/// A map is nearly full if less than 1/n of its bound is left. The remainder is for writes in
/// flight, and for the pages that deletes write.
const MAP_PARTS: u64 = 8;

/// A map is opened at this multiple of its bound. While a snapshot of a state is copied, freed
/// pages cannot be reused, and files have been seen to grow to four times their data.
const OPENED_TIMES: usize = 4;

/// The largest page size of any machine. A map's size must be a multiple of the page size.
const PAGE_BYTES_MAX: usize = 64 << 10;

/// The minimum size of an opened map. A multiple of a small bound would leave too little for the
/// writes admitted since the last measurement, and for dedup records.
const OPENED_BYTES_MIN: usize = 4 << 30;

/// Returns the size at which to open maps whose bound is `map_bytes`. All `environments` together
/// take at most half of the process's `addresses`, unless their bounds alone exceed that.
#[must_use]
pub fn opened_bytes(map_bytes: usize, environments: u32, addresses: u64) -> usize {
    let share = addresses / 2 / u64::from(environments.max(1));
    let share = usize::try_from(share).unwrap_or(usize::MAX) / PAGE_BYTES_MAX * PAGE_BYTES_MAX;
    map_bytes.saturating_mul(OPENED_TIMES).max(OPENED_BYTES_MIN).min(share).max(map_bytes)
}

/// Whether this many maps of `map_bytes` each leave a quarter of the process's `addresses` free.
#[must_use]
pub fn fit(map_bytes: usize, environments: usize, addresses: u64) -> bool {
    map_bytes.saturating_mul(environments) as u64 <= addresses / 4 * 3
}

/// The map space that a command uses, as a multiple of its length. It covers the row, its index
/// entries, and partly filled pages.
const MAP_COST: u64 = 2;

impl Maps {
    /// Creates the tracker for maps with a bound of `map_bytes` each, before any measurement.
    #[must_use]
    pub fn of(map_bytes: u64) -> Self {
        Self {
            map_bytes,
            log_bytes: AtomicU64::new(0),
            used_bytes: AtomicU64::new(0),
            admitted_bytes: Default::default(),
        }
    }

    /// Records the current sizes of the log and of the fullest state.
    pub fn record_used(&self, log_bytes: u64, state_bytes: u64) {
        self.log_bytes.store(log_bytes, Ordering::Relaxed);
        let used_bytes = log_bytes.max(state_bytes);
        let [now, earlier] = &self.admitted_bytes;
        earlier.store(now.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        let before = self.used_bytes.swap(used_bytes, Ordering::Relaxed);
        let map_bytes = self.map_bytes;
        match (self.fills_map(before), self.fills_map(used_bytes)) {
            (false, true) => {
                tracing::error!(used_bytes, map_bytes, "map nearly full: rejecting writes");
            }
            (true, false) => {
                tracing::info!(used_bytes, map_bytes, "maps have capacity again: accepting writes");
            }
            _ => {}
        }
    }

    /// Whether the log fills half of its map, and must be shortened before writes start to be
    /// rejected.
    #[must_use]
    pub fn log_is_long(&self) -> bool {
        self.log_bytes.load(Ordering::Relaxed) >= self.map_bytes / 2
    }

    fn fills_map(&self, used_bytes: u64) -> bool {
        self.map_bytes.saturating_sub(used_bytes) < self.map_bytes / MAP_PARTS
    }

    /// Rejects a growing write if a map is nearly full.
    pub fn admit(&self) -> Result<(), Unavailable> {
        let admitted = self.admitted_bytes.iter().map(|bytes| bytes.load(Ordering::Relaxed));
        let used_bytes = self.used_bytes.load(Ordering::Relaxed) + MAP_COST * admitted.sum::<u64>();
        if self.fills_map(used_bytes) {
            return Err(Unavailable::MapFull { used_bytes, map_bytes: self.map_bytes });
        }
        Ok(())
    }

    /// Rejects a move that would leave less than twice the usual free capacity in its target state
    /// or in the log.
    pub fn admit_move(&self, state_bytes: u64) -> Result<(), Unavailable> {
        let used_bytes = state_bytes.max(self.log_bytes.load(Ordering::Relaxed));
        if self.fills_map(used_bytes + self.map_bytes / MAP_PARTS) {
            return Err(Unavailable::MapFull { used_bytes, map_bytes: self.map_bytes });
        }
        Ok(())
    }

    /// Records that commands of this total size were admitted.
    pub fn count(&self, bytes: u64) {
        let [now, _] = &self.admitted_bytes;
        now.fetch_add(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP_BYTES: u64 = 8000;

    #[test]
    fn a_nearly_full_map_rejects_writes_until_it_has_capacity_again() {
        let maps = Maps::of(MAP_BYTES);
        maps.record_used(0, 7000);
        assert_eq!(maps.admit(), Ok(()));
        maps.record_used(0, 7001);
        let full = Unavailable::MapFull { used_bytes: 7001, map_bytes: MAP_BYTES };
        assert_eq!(maps.admit(), Err(full));
        maps.record_used(0, 9000);
        assert!(maps.admit().is_err());
        maps.record_used(0, 0);
        assert_eq!(maps.admit(), Ok(()));
    }

    #[test]
    fn a_move_needs_twice_the_margin_in_its_target_and_the_log_but_none_in_other_states() {
        let maps = Maps::of(MAP_BYTES);
        maps.record_used(6000, MAP_BYTES);
        assert_eq!(maps.admit_move(6000), Ok(()));
        let full = Err(Unavailable::MapFull { used_bytes: 6001, map_bytes: MAP_BYTES });
        assert_eq!(maps.admit_move(6001), full);
        maps.record_used(6001, 0);
        assert_eq!((maps.admit_move(0), maps.admit()), (full, Ok(())));
    }

    #[test]
    fn a_log_that_is_half_full_is_long_however_full_the_states_are() {
        let maps = Maps::of(MAP_BYTES);
        maps.record_used(3999, 7999);
        assert!(!maps.log_is_long());
        maps.record_used(4000, 0);
        assert!(maps.log_is_long());
        maps.record_used(7001, 0);
        assert!(maps.admit().is_err());
    }

    #[test]
    fn maps_are_opened_larger_than_their_bound_as_far_as_there_are_addresses() {
        const ADDRESSES: u64 = 1 << 47;
        assert_eq!(opened_bytes(64 << 30, 4, ADDRESSES), 256 << 30);
        assert_eq!(opened_bytes(16 << 20, 66, ADDRESSES), 4 << 30);
        let most = opened_bytes(1 << 40, 66, ADDRESSES);
        assert!((1 << 40..1 << 41).contains(&most), "{most}");
        assert_eq!(opened_bytes(64 << 30, 4, 800 << 30), 100 << 30);
        assert_eq!(opened_bytes(64 << 30, 4, 300 << 30), 64 << 30);
    }

    #[test]
    fn what_is_admitted_counts_until_a_measurement_must_have_seen_it() {
        let maps = Maps::of(MAP_BYTES);
        maps.record_used(0, 6000);
        maps.count(501);
        assert!(maps.admit().is_err());
        maps.record_used(0, 6000);
        assert!(maps.admit().is_err());
        maps.record_used(0, 6501);
        assert_eq!(maps.admit(), Ok(()));
    }
}
