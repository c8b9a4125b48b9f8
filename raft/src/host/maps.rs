//! Maps: is there room for another write in the environments of log and states?
//!
//! `storage.map_size` bounds what clients may fill them with. The node
//! measures them now and then, and the fullest decides, with what was admitted meanwhile on
//! top.
//!
//! A replica cannot refuse what is committed, whatever room it has itself: its free pages
//! may be too scattered for a long value, and the leader may have a larger bound. So the maps
//! themselves are several times as large ([`opened_bytes`]), which costs addresses only. An
//! environment that fills even that has room again when it is opened next ([`disk`]).

use std::sync::atomic::{AtomicU64, Ordering};

use api::Unavailable;

/// Room in the maps.
pub struct Maps {
    map_bytes: u64,
    /// What the log held when it was measured last.
    log_bytes: AtomicU64,
    /// What the fullest of log and states held when it was measured last.
    used_bytes: AtomicU64,
    /// What was admitted since then, and between the two measurements before: that may
    /// not have been in the environments yet.
    admitted_bytes: [AtomicU64; 2],
}

/// A map is nearly full if less than one part in so many is left of its bound: for what is
/// in flight, and for what deletes write.
const MAP_PARTS: u64 = 8;

/// How many times its bound a map is opened. While a snapshot of a state is copied, pages
/// that writes free stay unused, and files have grown to four times their data.
const OPENED_TIMES: usize = 4;

/// The largest pages that machines have; a map consists of whole ones.
const PAGE_BYTES_MAX: usize = 64 << 10;

/// But at least so large: small bounds leave too little for what was admitted since the last
/// measurement, and for remembered requests.
const OPENED_BYTES_MIN: usize = 4 << 30;

/// How large maps are opened that clients may fill with `map_bytes` each. All
/// `environments` together take half of the process's `addresses` at most, unless their
/// bounds alone are more.
#[must_use]
pub fn opened_bytes(map_bytes: usize, environments: u32, addresses: u64) -> usize {
    let share = addresses / 2 / u64::from(environments.max(1));
    let share = usize::try_from(share).unwrap_or(usize::MAX) / PAGE_BYTES_MAX * PAGE_BYTES_MAX;
    map_bytes.saturating_mul(OPENED_TIMES).max(OPENED_BYTES_MIN).min(share).max(map_bytes)
}

/// Whether so many maps of this bound leave the process a quarter of its `addresses`.
#[must_use]
pub fn fit(map_bytes: usize, environments: usize, addresses: u64) -> bool {
    map_bytes.saturating_mul(environments) as u64 <= addresses / 4 * 3
}

/// What a command takes of a map, in parts of its own length: its row, the index entries
/// and pages that are not quite full.
const MAP_COST: u64 = 2;

impl Maps {
    /// Maps of so many bytes each, of which nothing is known yet.
    #[must_use]
    pub fn of(map_bytes: u64) -> Self {
        Self {
            map_bytes,
            log_bytes: AtomicU64::new(0),
            used_bytes: AtomicU64::new(0),
            admitted_bytes: Default::default(),
        }
    }

    /// Takes in what the log and the fullest state hold now.
    pub fn note_used(&self, log_bytes: u64, state_bytes: u64) {
        self.log_bytes.store(log_bytes, Ordering::Relaxed);
        let used_bytes = log_bytes.max(state_bytes);
        let [now, earlier] = &self.admitted_bytes;
        earlier.store(now.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        let before = self.used_bytes.swap(used_bytes, Ordering::Relaxed);
        let map_bytes = self.map_bytes;
        match (self.fills_map(before), self.fills_map(used_bytes)) {
            (false, true) => {
                tracing::error!(used_bytes, map_bytes, "map nearly full: no writes");
            }
            (true, false) => {
                tracing::info!(used_bytes, map_bytes, "the maps have room again: writes go on");
            }
            _ => {}
        }
    }

    /// Whether the log is so long that it must become shorter before writes are refused.
    #[must_use]
    pub fn log_is_long(&self) -> bool {
        self.log_bytes.load(Ordering::Relaxed) >= self.map_bytes / 2
    }

    fn fills_map(&self, used_bytes: u64) -> bool {
        self.map_bytes.saturating_sub(used_bytes) < self.map_bytes / MAP_PARTS
    }

    /// Refuses what would take room when there is none.
    pub fn admit(&self) -> Result<(), Unavailable> {
        let admitted = self.admitted_bytes.iter().map(|bytes| bytes.load(Ordering::Relaxed));
        let used_bytes = self.used_bytes.load(Ordering::Relaxed) + MAP_COST * admitted.sum::<u64>();
        if self.fills_map(used_bytes) {
            return Err(Unavailable::MapFull { used_bytes, map_bytes: self.map_bytes });
        }
        Ok(())
    }

    /// Refuses a move that leaves less than twice the usual room in its state or in the log.
    pub fn admit_move(&self, state_bytes: u64) -> Result<(), Unavailable> {
        let used_bytes = state_bytes.max(self.log_bytes.load(Ordering::Relaxed));
        if self.fills_map(used_bytes + self.map_bytes / MAP_PARTS) {
            return Err(Unavailable::MapFull { used_bytes, map_bytes: self.map_bytes });
        }
        Ok(())
    }

    /// Commands of so many bytes were admitted.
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
    fn a_map_that_is_nearly_full_takes_no_writes_until_it_has_room_again() {
        let maps = Maps::of(MAP_BYTES);
        maps.note_used(0, 7000);
        assert_eq!(maps.admit(), Ok(()));
        maps.note_used(0, 7001);
        let full = Unavailable::MapFull { used_bytes: 7001, map_bytes: MAP_BYTES };
        assert_eq!(maps.admit(), Err(full));
        maps.note_used(0, 9000);
        assert!(maps.admit().is_err());
        maps.note_used(0, 0);
        assert_eq!(maps.admit(), Ok(()));
    }

    #[test]
    fn a_move_needs_twice_the_room_in_its_target_and_the_log_but_none_in_other_states() {
        let maps = Maps::of(MAP_BYTES);
        maps.note_used(6000, MAP_BYTES);
        assert_eq!(maps.admit_move(6000), Ok(()));
        let full = Err(Unavailable::MapFull { used_bytes: 6001, map_bytes: MAP_BYTES });
        assert_eq!(maps.admit_move(6001), full);
        maps.note_used(6001, 0);
        assert_eq!((maps.admit_move(0), maps.admit()), (full, Ok(())));
    }

    #[test]
    fn a_log_that_is_half_full_is_long_however_full_the_states_are() {
        let maps = Maps::of(MAP_BYTES);
        maps.note_used(3999, 7999);
        assert!(!maps.log_is_long());
        maps.note_used(4000, 0);
        assert!(maps.log_is_long());
        maps.note_used(7001, 0);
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
        maps.note_used(0, 6000);
        maps.count(501);
        assert!(maps.admit().is_err());
        maps.note_used(0, 6000);
        assert!(maps.admit().is_err());
        maps.note_used(0, 6501);
        assert_eq!(maps.admit(), Ok(()));
    }
}
