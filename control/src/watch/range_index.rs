//! Finds the ranges that contain a key, without visiting those that do not.
//!
//! This is a centered interval tree whose shape follows from the keys, so it needs no balancing. A
//! range's *center* is the shortest prefix of its end that follows its start. Of the ranges with
//! one center, a key before the center is in those that start early enough, and any other key is in
//! those that end late enough.
//!
//! All keys of a range start with its center, except for the center's last byte. So a search visits
//! at most 256 centers of each length, however many ranges there are.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use api::row::KeyRange;

/// Keys or bounds in order, each with the id of its range.
type Sorted = BTreeSet<(Bytes, u64)>;

/// A set of ranges, each with a unique id.
#[derive(Default)]
pub(super) struct RangeIndex {
    /// Single keys are the most common ranges, and need less memory without a center.
    keys: Sorted,
    /// The starts of the ranges that have no end.
    endless: Sorted,
    /// The other ranges, by the length of their center, and then by their center.
    centers: BTreeMap<usize, BTreeMap<Bytes, Bounds>>,
    /// The ids of all ranges. An empty range is only here.
    ids: BTreeSet<u64>,
}

/// The ranges that share a center.
#[derive(Default)]
struct Bounds {
    starts: Sorted,
    ends: Sorted,
}

impl RangeIndex {
    pub(super) fn insert(&mut self, id: u64, range: &KeyRange) {
        self.ids.insert(id);
        self.update(range, |sorted, bound| sorted.insert((bound.clone(), id)));
    }

    /// Removes a range, if it is present.
    pub(super) fn remove(&mut self, id: u64, range: &KeyRange) {
        self.ids.remove(&id);
        self.update(range, |sorted, bound| sorted.remove(&(bound.clone(), id)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// The ids of the ranges that contain `key`.
    pub(super) fn matching(&self, key: &Bytes) -> impl Iterator<Item = u64> {
        let near = self.centers.range(..=key.len() + 1).flat_map(|(length, centers)| {
            let prefix = key.get(..length - 1).unwrap_or_default();
            let from = centers.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
            from.take_while(|(center, _)| center.starts_with(prefix))
        });
        let last = || (key.clone(), u64::MAX);
        let bounded = near.flat_map(move |(center, bounds)| {
            if key < center {
                bounds.starts.range(..=last())
            } else {
                bounds.ends.range((Bound::Excluded(last()), Bound::Unbounded))
            }
        });
        let single = self.keys.range((key.clone(), 0)..=last());
        single.chain(self.endless.range(..=last())).chain(bounded).map(|(_, id)| *id)
    }

    /// Calls `change` with each bound of the range that is stored, and the set that it belongs in.
    fn update(&mut self, range: &KeyRange, change: impl Fn(&mut Sorted, &Bytes) -> bool) {
        let KeyRange { start, end } = range;
        if range.as_key().is_some() {
            change(&mut self.keys, start);
        } else if end.is_none() {
            change(&mut self.endless, start);
        } else if let Some(end) = end.as_ref().filter(|end| start < *end) {
            let shared = start.iter().zip(end).take_while(|(one, other)| one == other).count();
            let center = end.slice(..=shared);
            let centers = self.centers.entry(center.len()).or_default();
            let bounds = centers.entry(center.clone()).or_default();
            change(&mut bounds.starts, start);
            change(&mut bounds.ends, end);
            if bounds.starts.is_empty() {
                centers.remove(&center);
            }
            if centers.is_empty() {
                self.centers.remove(&center.len());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every key of up to `length` bytes from a small alphabet.
    fn all_keys(length: u32) -> Vec<Bytes> {
        let shorter = length.checked_sub(1).map(all_keys).unwrap_or_default();
        let extend = |key: Bytes| [0, 1, 7, 0xff].map(|it| [&key[..], &[it]].concat().into());
        shorter.into_iter().flat_map(extend).chain([Bytes::new()]).collect()
    }

    #[test]
    fn a_key_matches_exactly_the_ranges_that_contain_it_while_ranges_are_removed() {
        let ranges = all_keys(3).into_iter().flat_map(|start| {
            let ends = all_keys(3).into_iter().map(Some).chain([None]);
            ends.map(move |end| KeyRange { start: start.clone(), end })
        });
        let mut ranges = Vec::from_iter((0..).zip(ranges.flat_map(|it| [it.clone(), it])));
        let mut index = RangeIndex::default();
        ranges.iter().for_each(|(id, range)| index.insert(*id, range));
        for kept in [3, 50, 0] {
            for key in all_keys(4) {
                let mut found = Vec::from_iter(index.matching(&key));
                found.sort_unstable();
                let expected = ranges.iter().filter(|(_, range)| range.contains(&key));
                assert_eq!(found, Vec::from_iter(expected.map(|(id, _)| *id)), "{key:?}");
            }
            let removed = ranges.extract_if(.., |(id, _)| id.checked_rem(kept) != Some(0));
            removed.for_each(|(id, range)| index.remove(id, &range));
        }
        assert!(index.is_empty() && index.centers.is_empty());
        assert!(index.keys.is_empty() && index.endless.is_empty());
    }
}
