//! The memtable's map from row keys to record numbers, and the memory that it takes.

use std::ops::Bound;

use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

use crate::overlay::Key;
use crate::overlay::filtered_map::{FILTER_BYTES_PER_KEY, FilteredMap};

/// The memory of one entry, in a node that is only half full.
const ENTRY_BYTES: usize = 2 * size_of::<(Key, u64)>() + FILTER_BYTES_PER_KEY;

/// The entries of a [`Map`] in key order.
pub(super) type Entries<'m> = RangedIter<'m, Key, u64, DefaultSharedPtr>;

/// The number of each buffered row's last record. The map is persistent: a clone takes constant
/// time, and later changes do not affect it.
#[derive(Clone, Default)]
pub(super) struct Map {
    numbers: FilteredMap<u64>,
    bytes: usize,
}

impl Map {
    pub(super) fn get(&self, row_key: &[u8]) -> Option<u64> {
        self.numbers.get(row_key).copied()
    }

    pub(super) fn range(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>)) -> Entries<'_> {
        self.numbers.ordered().range::<_, [u8]>(bounds)
    }

    pub(super) fn insert(&mut self, row_key: &[u8], number: u64) {
        if self.numbers.insert(row_key, number).is_none() {
            self.bytes += entry_bytes(row_key);
        }
    }

    /// Returns whether the key was there.
    pub(super) fn remove(&mut self, row_key: &[u8]) -> bool {
        let exists = self.numbers.remove(row_key).is_some();
        if exists {
            self.bytes -= entry_bytes(row_key);
        }
        exists
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.ordered().len()
    }

    /// The memory that the entries take, at most.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

fn entry_bytes(row_key: &[u8]) -> usize {
    ENTRY_BYTES + Key::heap_bytes(row_key)
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::Unbounded;

    use super::*;
    use crate::overlay::key::INLINE_BYTES;

    #[test]
    fn short_and_long_keys_sort_together_and_return_their_memory() {
        let keys = [0, 1, INLINE_BYTES, INLINE_BYTES + 1, 300].map(|bytes| vec![0; bytes]);
        let mut map = Map::default();
        keys.iter().rev().chain(&keys).for_each(|key| map.insert(key, key.len() as u64));
        assert!(map.range((Unbounded, Unbounded)).map(|(key, _)| key.to_vec()).eq(keys.clone()));
        assert!(keys.iter().all(|key| map.get(key) == Some(key.len() as u64)));
        assert!(map.bytes() > 5 * ENTRY_BYTES + 300);
        assert_eq!(keys.iter().chain(&keys).filter(|key| map.remove(key)).count(), keys.len());
        assert_eq!(map.bytes(), 0);
    }
}
