//! Remembers the keys of long rows, so that such a key can be verified without reading the value.
//!
//! One checksum covers a row's key and value. Without this cache, a lookup that ends beside a long
//! row would read megabytes (K10). Each write and each verifying read fills it.
//!
//! An entry says that some row has had this key and this checksum. That stays true, and is true in
//! every group, so the process has one cache and never invalidates it. A collision only evicts.

use std::sync::atomic::{AtomicU32, Ordering};

use api::CollectionId;
use xxhash_rust::xxh3::Xxh3Default;

use super::Row;

/// A shorter value is cheap to verify.
const VALUE_BYTES_MIN: usize = 16 << 10;

/// These take up to 4 MiB. An entry lasts for about as many other long rows, and each scrub and
/// each snapshot renews it.
const SLOTS: usize = 1 << 20;

static TAGS: [AtomicU32; SLOTS] = [const { AtomicU32::new(0) }; SLOTS];

/// Remembers a row whose checksum was just computed from this key.
pub(super) fn insert(collection: CollectionId, user_key: &[u8], row: &Row<'_>) {
    if let Some((slot, tag)) = entry(collection, user_key, row) {
        slot.store(tag, Ordering::Relaxed);
    }
}

/// Whether the row's checksum is known to belong to this key.
pub(super) fn contains(collection: CollectionId, user_key: &[u8], row: &Row<'_>) -> bool {
    entry(collection, user_key, row).is_some_and(|(slot, tag)| slot.load(Ordering::Relaxed) == tag)
}

fn entry(
    collection: CollectionId,
    user_key: &[u8],
    row: &Row<'_>,
) -> Option<(&'static AtomicU32, u32)> {
    if row.value.len() < VALUE_BYTES_MIN {
        return None;
    }

    let mut hasher = Xxh3Default::new();
    hasher.update(&row.check.to_be_bytes());
    hasher.update(&collection.0.to_be_bytes());
    hasher.update(user_key);
    let hash = hasher.digest();

    let slot = TAGS.get(usize::try_from(hash % SLOTS as u64).ok()?)?;
    // An unused slot has the tag 0.
    let tag = (hash >> 32) as u32 | 1;
    Some((slot, tag))
}
