//! A persistent map in which a missing key is rarely searched for.
//!
//! A row is looked up in two layers and the memtable before LMDB, and most rows are in none of
//! them. A search misses the CPU's cache at every level of a map, and a Bloom filter only once.
//!
//! Clones share the filter. It may therefore have the keys of other clones, which costs a search.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use imbl::OrdMap;
use xxhash_rust::xxh3::xxh3_64;

use super::Key;

/// A filter is replaced once it has this many keys for each word. It then passes about one missing
/// key in a hundred.
const KEYS_PER_WORD: usize = 4;

/// The most memory that the filter takes for each key.
pub(super) const FILTER_BYTES_PER_KEY: usize = 4;

/// An ordered map. A clone takes constant time, and later changes do not affect it.
#[derive(Clone)]
pub(super) struct FilteredMap<V> {
    entries: OrdMap<Key, V>,
    /// Each key sets three bits in one word. Whatever passes a clone to another thread also makes
    /// the bits of its keys visible there.
    filter: Arc<[AtomicU64]>,
    /// The keys in the filter, including those that were removed since.
    filtered: usize,
}

impl<V> Default for FilteredMap<V> {
    fn default() -> Self {
        Self { entries: OrdMap::new(), filter: Arc::new([AtomicU64::new(0)]), filtered: 0 }
    }
}

impl<V: Clone> FilteredMap<V> {
    /// The entries, for reading them in order.
    pub(super) fn ordered(&self) -> &OrdMap<Key, V> {
        &self.entries
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        let (word, bits) = self.locate(key);
        let may_exist = word.load(Ordering::Relaxed) & bits == bits;
        may_exist.then(|| self.entries.get(key))?
    }

    /// Returns the value that the key had.
    pub(super) fn insert(&mut self, key: &[u8], value: V) -> Option<V> {
        let old = self.entries.insert(key.into(), value);
        if old.is_none() {
            self.add_to_filter(key);
            self.filtered += 1;
        }

        if self.filtered > KEYS_PER_WORD * self.filter.len() {
            self.replace_filter();
        }
        old
    }

    /// Returns the value that the key had.
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<V> {
        // A removal copies shared nodes even if it finds nothing.
        self.get(key)?;
        self.entries.remove(key)
    }

    /// Builds a filter with room for twice the keys, so that the cost per insert is constant.
    fn replace_filter(&mut self) {
        let words = (2 * self.entries.len()).div_ceil(KEYS_PER_WORD);
        self.filter = std::iter::repeat_with(AtomicU64::default).take(words).collect();
        self.filtered = self.entries.len();
        self.entries.keys().for_each(|key| self.add_to_filter(key));
    }

    fn add_to_filter(&self, key: &[u8]) {
        let (word, bits) = self.locate(key);
        word.fetch_or(bits, Ordering::Relaxed);
    }

    /// Returns a key's word of the filter, and its bits in it.
    fn locate(&self, key: &[u8]) -> (&AtomicU64, u64) {
        let hash = xxh3_64(key);
        let bits = [0, 6, 12].iter().fold(0, |bits, shift| bits | 1 << (hash >> shift & 63));
        let index = (hash >> 32) as usize % self.filter.len();
        (self.filter.get(index).expect("the index is below the length"), bits)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn every_clone_finds_exactly_its_own_keys() {
        let mut random = StdRng::seed_from_u64(1);
        let mut clones = vec![(FilteredMap::default(), BTreeMap::new())];

        for step in 0..5_000 {
            let chosen = random.random_range(0..clones.len());
            if step % 1_000 == 0 {
                clones.push(clones[chosen].clone());
            }
            let (map, model) = &mut clones[chosen];
            let key = random.random_range(0..300_u16).to_be_bytes();

            assert_eq!(map.get(&key), model.get(&key));
            if random.random_bool(0.6) {
                assert_eq!(map.insert(&key, step), model.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
        }
    }

    #[test]
    fn the_filter_stays_selective_while_keys_come_and_go() {
        let mut map = FilteredMap::default();
        for number in 0..20_000_u32 {
            map.insert(&number.to_be_bytes(), ());
            map.remove(&number.wrapping_sub(1_000).to_be_bytes());
        }

        let passes = |number: &u32| {
            let (word, bits) = map.locate(&number.to_be_bytes());
            word.load(Ordering::Relaxed) & bits == bits
        };
        assert!((50_000..60_000).filter(passes).count() < 300);
        assert!(size_of_val(&*map.filter) <= 1_001 * FILTER_BYTES_PER_KEY + 8);
    }
}
