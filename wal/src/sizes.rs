//! Tracks the size of a group's log, and how far it must be purged to fit a limit.
//!
//! The running total is sampled every [`SAMPLE_BYTES`] of records. Results are accurate to that
//! many bytes plus one entry, and the index of a terabyte of log takes megabytes.

use std::collections::VecDeque;

/// The minimum distance between two samples.
const SAMPLE_BYTES: u64 = 256 << 10;

/// A sparse index from the entries of one log to their byte offsets.
#[derive(Debug, Default)]
pub(crate) struct SizeIndex {
    /// In log order. The first sample is at or before the log's first entry.
    samples: VecDeque<Sample>,
    /// The total size of all entries ever added, less those truncated.
    end: u64,
}

/// An entry's index, and the total size of the entries added before it.
#[derive(Clone, Copy, Debug)]
struct Sample {
    index: u64,
    before: u64,
}

impl SizeIndex {
    /// Returns the size of the entries from the last sample at or before `first` on.
    pub(crate) fn bytes_from(&self, first: u64) -> u64 {
        let later = self.samples.partition_point(|sample| sample.index <= first);
        self.samples.get(later.saturating_sub(1)).map_or(0, |sample| self.end - sample.before)
    }

    /// Adds the entry at `index`, which must be the next one.
    pub(crate) fn push(&mut self, index: u64, bytes: usize) {
        if self.samples.back().is_none_or(|last| self.end - last.before >= SAMPLE_BYTES) {
            self.samples.push_back(Sample { index, before: self.end });
        }
        self.end += bytes as u64;
    }

    /// Removes the entries from `next` on.
    pub(crate) fn cut(&mut self, next: u64) {
        while let Some(last) = self.samples.pop_back_if(|last| last.index >= next) {
            self.end = last.before;
        }
    }

    /// Removes the entries before `first`.
    pub(crate) fn drop_before(&mut self, first: u64) {
        while self.samples.get(1).is_some_and(|second| second.index <= first) {
            let _dropped = self.samples.pop_front();
        }
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        self.samples.clear();
    }

    /// Returns the index up to which entries must be purged for the rest to fit into `bytes_max`,
    /// or `None` if they already fit. The index may be past the end of the log.
    pub(crate) fn beyond(&self, bytes_max: u64) -> Option<u64> {
        let heavy = self.samples.partition_point(|sample| self.end - sample.before > bytes_max);
        let last_heavy = || self.samples.get(heavy).map_or(u64::MAX, |sample| sample.index - 1);
        (heavy > 0).then(last_heavy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry size equal to the distance between two samples.
    const HEAVY: usize = 256 << 10;

    fn sizes(entries: impl IntoIterator<Item = (u64, usize)>) -> SizeIndex {
        let mut sizes = SizeIndex::default();
        entries.into_iter().for_each(|(index, bytes)| sizes.push(index, bytes));
        sizes
    }

    #[test]
    fn the_oldest_entries_are_the_ones_beyond_a_size_limit() {
        let sizes = sizes((5..9).map(|index| (index, HEAVY)));
        let beyond = |entries: u64| sizes.beyond(entries * SAMPLE_BYTES);
        assert_eq!(sizes.bytes_from(0), 4 * SAMPLE_BYTES);
        assert_eq!([4, 3, 2, 1].map(beyond), [None, Some(5), Some(6), Some(7)]);
        assert_eq!(beyond(0), Some(u64::MAX));
    }

    #[test]
    fn small_entries_go_together() {
        let sizes = sizes((0..600).map(|index| (index, 1 << 10)));
        let from = |first| sizes.bytes_from(first) >> 10;
        assert_eq!([0, 255, 256, 999].map(from), [600, 600, 344, 88]);
        assert_eq!(sizes.beyond(600 << 10), None);
        assert_eq!(sizes.beyond(600 << 10), None);
        assert_eq!(sizes.beyond(500 << 10), Some(255));
        assert_eq!(sizes.beyond(50 << 10), Some(u64::MAX));
    }

    #[test]
    fn purged_and_truncated_entries_do_not_count_towards_the_size() {
        let mut sizes = sizes((0..6).map(|index| (index, HEAVY)));
        sizes.drop_before(2);
        sizes.cut(5);
        assert_eq!(sizes.bytes_from(0), 3 * SAMPLE_BYTES);
        sizes.push(5, 10);
        assert_eq!(sizes.bytes_from(0), 3 * SAMPLE_BYTES + 10);
        sizes.cut(1);
        assert_eq!((sizes.bytes_from(0), sizes.beyond(0)), (0, None));
        sizes.push(1, 10);
        sizes.clear();
        assert_eq!(sizes.bytes_from(0), 0);
    }
}
