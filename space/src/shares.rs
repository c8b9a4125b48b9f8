//! The table of the free space at which each kind of work stops.
//!
//! The *recovery space* lies between the reserve and the floor. Each share of it is out of reach
//! for the work above it in the table, which therefore stops first.

/// The shares of the recovery space in 64ths, from the reserve down to the floor.
const WRITES_AFTER_DELETES: u64 = 32;
const WRITES_INTO_FREE_PAGES: u64 = 24;
pub(crate) const IDS_OF_EMPTY_DELETES: u64 = 1;
pub(crate) const LOOKUPS_OF_IDS: u64 = 1;
const DELETES: u64 = 6;

const WHOLE: u64 = 64;
const BELOW_WRITES: u64 = IDS_OF_EMPTY_DELETES + LOOKUPS_OF_IDS + DELETES;
const _: () = assert!(WRITES_AFTER_DELETES + WRITES_INTO_FREE_PAGES + BELOW_WRITES == WHOLE);

/// Work that cannot be stopped halfway takes at most 1/n of the space that is left for it.
pub(crate) const STEP_PARTS: u64 = 4;

/// Background work leaves 1/n of the reserve more than writes do, so that it stops first.
const MARGIN_PARTS: u64 = 4;

/// A copy leaves at most this much above the floor, for the entries that arrive meanwhile.
const COPY_MARGIN_BYTES_MAX: u64 = 64 << 20;

/// What takes disk space, in the order in which it stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// What can wait: automatic snapshots, backups to this disk, moves, index builds, and taking
    /// over as leader. Moves and index builds count freed space, as writes do.
    Background,
    /// A write that adds data.
    Write,
    /// Such a write, if the space that deletes have freed in any group makes up the reserve.
    WriteAfterDeletes,
    /// Such a write, if the free pages of its own group's state make up the reserve.
    WriteIntoFreePages,
    /// A copy of a state, for a repair, a shrink or a follower.
    Copy,
    /// A delete, or any entry on a follower that its group can do without.
    Delete,
    /// What keeps a group alive: an election, a renewal, a trim, and a copy that takes the place of
    /// a much larger or a missing state.
    Maintenance,
}

/// The settings `storage.disk_reserve` and `storage.disk_floor`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Thresholds {
    /// The free space below which the node counts as full.
    pub reserve_bytes: u64,
    /// The free space below which it takes no more deletes.
    pub floor_bytes: u64,
}

impl Thresholds {
    /// Returns the free space that this work must leave.
    pub fn stops_at(self, work: Work) -> u64 {
        let Self { reserve_bytes, floor_bytes } = self;
        match work {
            Work::Background => reserve_bytes.saturating_add(reserve_bytes / MARGIN_PARTS),
            Work::Write => reserve_bytes,
            Work::WriteAfterDeletes => {
                floor_bytes + self.share_bytes(WRITES_INTO_FREE_PAGES + BELOW_WRITES)
            }
            Work::WriteIntoFreePages => floor_bytes + self.share_bytes(BELOW_WRITES),
            Work::Copy => floor_bytes + self.share_bytes(BELOW_WRITES).min(COPY_MARGIN_BYTES_MAX),
            Work::Delete => floor_bytes,
            Work::Maintenance => floor_bytes / 2,
        }
    }

    /// Returns the free space that a shrink must leave. It frees more than it takes, so a disk that
    /// is already at its floor can afford a small one.
    pub fn shrink_stops_at(self, free_bytes: u64) -> u64 {
        self.stops_at(Work::Copy).min(free_bytes / 2)
    }

    /// Returns one step of the whole recovery space. On a full disk, that bounds the log, the
    /// growth of a state while it is copied, and the estimate of an entry's smaller writes.
    pub fn step_bytes(self) -> u64 {
        self.share_bytes(WHOLE / STEP_PARTS)
    }

    /// Returns how much of the reserve this work may use.
    pub(crate) fn bytes_of_reserve(self, work: Work) -> u64 {
        self.reserve_bytes.saturating_sub(self.stops_at(work))
    }

    pub(crate) fn share_bytes(self, share: u64) -> u64 {
        self.reserve_bytes.saturating_sub(self.floor_bytes) / WHOLE * share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_ORDER: [Work; 7] = [
        Work::Background,
        Work::Write,
        Work::WriteAfterDeletes,
        Work::WriteIntoFreePages,
        Work::Copy,
        Work::Delete,
        Work::Maintenance,
    ];

    fn limits(reserve_bytes: u64, floor_bytes: u64) -> [u64; 7] {
        IN_ORDER.map(|work| Thresholds { reserve_bytes, floor_bytes }.stops_at(work))
    }

    #[test]
    fn the_default_limits_are_those_of_the_manual() {
        let mebibytes = limits(512 << 20, 64 << 20).map(|bytes| bytes >> 20);
        assert_eq!(mebibytes, [640, 512, 288, 120, 120, 64, 32]);
    }

    #[test]
    fn work_stops_in_the_same_order_with_any_settings() {
        let sizes = [0, 1, 63, 8 << 20, 512 << 20, 1 << 40, u64::MAX];
        for reserve_bytes in sizes {
            for floor_bytes in sizes.into_iter().filter(|floor| *floor <= reserve_bytes) {
                let limits = limits(reserve_bytes, floor_bytes);
                assert!(limits.is_sorted_by(|above, below| above >= below), "{limits:?}");
            }
        }
    }
}
