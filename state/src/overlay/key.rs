//! The key of the persistent maps in memory.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

/// The longest key that is stored within a map's nodes. A [`Key`] then takes 40 bytes.
pub(crate) const INLINE_BYTES: usize = 38;

/// The reference counts and the allocator's padding of shared bytes.
pub(super) const SHARED_OVERHEAD_BYTES: usize = 32;

/// An owned key. Short keys are inline, so that a search follows no pointer for each comparison,
/// and a copy of a node changes no reference counts.
#[derive(Clone)]
pub(crate) enum Key {
    Inline(u8, [u8; INLINE_BYTES]),
    Shared(Arc<[u8]>),
}

impl Key {
    /// The memory that a key with these bytes takes outside of a map's node.
    pub(crate) fn heap_bytes(key: &[u8]) -> usize {
        if key.len() <= INLINE_BYTES { 0 } else { SHARED_OVERHEAD_BYTES + key.len() }
    }
}

impl From<&[u8]> for Key {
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

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => bytes.get(..usize::from(*length)).unwrap_or(bytes),
            Self::Shared(key) => key,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self[..].cmp(&other[..])
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for Key {}
