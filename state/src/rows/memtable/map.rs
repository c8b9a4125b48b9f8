//! The memtable's map from row keys to record numbers, and the memory that it takes.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::RangedIter;
use imbl::shared_ptr::DefaultSharedPtr;

use crate::format::key::KeyBounds;

/// The longest key that is stored within the map's nodes. A [`RowKey`] then takes 40 bytes.
const INLINE_BYTES: usize = 38;

/// The memory of one entry, in a node that is only half full.
const ENTRY_BYTES: usize = 2 * size_of::<(RowKey, u64)>();

/// The reference counts and the allocator's padding of a key that is not inline.
const SHARED_OVERHEAD_BYTES: usize = 32;

/// A row's key in `rows`. Short keys are inline, so that a search follows no pointer for each
/// comparison, and a copy of a node changes no reference counts.
#[derive(Clone)]
pub(crate) enum RowKey {
    Inline(u8, [u8; INLINE_BYTES]),
    Shared(Arc<[u8]>),
}

/// The entries of a [`Map`] in key order.
pub(super) type Entries<'m> = RangedIter<'m, RowKey, u64, DefaultSharedPtr>;

/// The number of each buffered row's last record. The map is persistent: a clone takes constant
/// time, and later changes do not affect it.
#[derive(Clone, Default)]
pub(super) struct Map {
    numbers: OrdMap<RowKey, u64>,
    bytes: usize,
}

impl Map {
    pub(super) fn get(&self, row_key: &[u8]) -> Option<u64> {
        self.numbers.get(row_key).copied()
    }

    pub(super) fn range(&self, bounds: KeyBounds<'_>) -> Entries<'_> {
        self.numbers.range::<_, [u8]>(bounds)
    }

    pub(super) fn insert(&mut self, row_key: &[u8], number: u64) {
        if self.numbers.insert(row_key.into(), number).is_none() {
            self.bytes += entry_bytes(row_key);
        }
    }

    pub(super) fn remove(&mut self, row_key: &[u8]) {
        if self.numbers.remove(row_key).is_some() {
            self.bytes -= entry_bytes(row_key);
        }
    }

    /// The memory that the entries take, at most.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

fn entry_bytes(row_key: &[u8]) -> usize {
    let is_inline = row_key.len() <= INLINE_BYTES;
    ENTRY_BYTES + if is_inline { 0 } else { SHARED_OVERHEAD_BYTES + row_key.len() }
}

impl From<&[u8]> for RowKey {
    fn from(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        match (bytes.get_mut(..key.len()), u8::try_from(key.len())) {
            (Some(used), Ok(length)) => {
                used.copy_from_slice(key);
                Self::Inline(length, bytes)
            }
            _ => Self::Shared(key.into()),
        }
    }
}

impl Deref for RowKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => bytes.get(..usize::from(*length)).unwrap_or(bytes),
            Self::Shared(key) => key,
        }
    }
}

impl Borrow<[u8]> for RowKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for RowKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self[..].cmp(&other[..])
    }
}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RowKey {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for RowKey {}

#[cfg(test)]
mod tests {
    use std::ops::Bound::Unbounded;

    use super::*;

    #[test]
    fn short_and_long_keys_sort_together_and_return_their_memory() {
        let keys = [0, 1, INLINE_BYTES, INLINE_BYTES + 1, 300].map(|bytes| vec![0; bytes]);
        let mut map = Map::default();
        keys.iter().rev().chain(&keys).for_each(|key| map.insert(key, key.len() as u64));
        assert!(map.range((Unbounded, Unbounded)).map(|(key, _)| key.to_vec()).eq(keys.clone()));
        assert!(keys.iter().all(|key| map.get(key) == Some(key.len() as u64)));
        assert!(map.bytes() > 5 * ENTRY_BYTES + 300);
        keys.iter().chain(&keys).for_each(|key| map.remove(key));
        assert_eq!(map.bytes(), 0);
    }
}
