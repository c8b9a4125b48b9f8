//! Admits writes while the LMDB maps of the log and the states have capacity left.
//!
//! `storage.map_size` bounds how much clients may store in each environment. A write needs
//! capacity in the log and in its group's state.
//!
//! A replica cannot reject a committed entry, however full it is: its free pages may be too
//! fragmented for a long value, and the leader may have a larger bound. So maps are opened several
//! times larger than the bound ([`opened_bytes`]), which costs only address space. An environment
//! that fills even that is given a larger map when it is next opened ([`disk`]).

use api::Unavailable;

/// The bound on the data in each map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MapBound {
    pub(crate) map_bytes: u64,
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
pub fn opened_bytes(map_bytes: usize, environments: u32, addresses: u64) -> usize {
    let share = addresses / 2 / u64::from(environments.max(1));
    let share = usize::try_from(share).unwrap_or(usize::MAX) / PAGE_BYTES_MAX * PAGE_BYTES_MAX;
    map_bytes.saturating_mul(OPENED_TIMES).max(OPENED_BYTES_MIN).min(share).max(map_bytes)
}

/// Whether this many maps of `map_bytes` each leave a quarter of the process's `addresses` free.
pub fn fit(map_bytes: usize, environments: usize, addresses: u64) -> bool {
    map_bytes.saturating_mul(environments) as u64 <= addresses / 4 * 3
}

impl MapBound {
    /// Returns how much clients may still write to a map, which is negative if it is nearly full.
    pub(crate) fn spare_bytes(self, used_bytes: u64) -> i64 {
        (self.map_bytes - self.map_bytes / MAP_PARTS).cast_signed() - used_bytes.cast_signed()
    }

    /// Rejects a growing write if the map is nearly full.
    pub(crate) fn admit(self, used_bytes: u64) -> Result<(), Unavailable> {
        self.check(used_bytes, 0)
    }

    /// Rejects a move that would leave less than twice the usual free capacity.
    pub(crate) fn admit_move(self, used_bytes: u64) -> Result<(), Unavailable> {
        self.check(used_bytes, self.map_bytes / MAP_PARTS)
    }

    fn check(self, used_bytes: u64, margin_bytes: u64) -> Result<(), Unavailable> {
        if self.spare_bytes(used_bytes + margin_bytes) < 0 {
            return Err(Unavailable::MapFull { used_bytes, map_bytes: self.map_bytes });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: MapBound = MapBound { map_bytes: 8000 };

    #[test]
    fn a_nearly_full_map_rejects_writes() {
        assert_eq!(BOUND.admit(7000), Ok(()));
        let full = Unavailable::MapFull { used_bytes: 7001, map_bytes: 8000 };
        assert_eq!(BOUND.admit(7001), Err(full));
        assert!(BOUND.admit(9000).is_err());
    }

    #[test]
    fn a_move_needs_twice_the_margin() {
        assert_eq!(BOUND.admit_move(6000), Ok(()));
        let full = Unavailable::MapFull { used_bytes: 6001, map_bytes: 8000 };
        assert_eq!(BOUND.admit_move(6001), Err(full));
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
}
