//! The key layout of the data tables.
//!
//! Keys in `rows`, `values` and `counts` start with `shard:2 | cid:4`. A shard is therefore one
//! contiguous range of each table, and so is each collection within it. Moves, counts and sweeps
//! iterate over these ranges.

use std::ops::Bound;

use api::limits::KEY_BYTES_MAX;
pub(crate) use api::row::past_prefix;
use api::{CollectionId, Header, ShardId};

/// The rows of one collection in one shard.
///
/// Partitions sort like their keys: by shard, and then by collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition {
    /// The shard that has the rows.
    pub shard: ShardId,
    /// The collection that they belong to.
    pub collection: CollectionId,
}

impl Partition {
    /// Returns the partition that a command with this header addresses.
    pub(crate) fn from_header(header: &Header) -> Self {
        Self { shard: header.shard, collection: header.collection }
    }
}

/// The lower and upper bound of a key range.
pub(crate) type KeyBounds<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// The length of a [`prefix`].
pub(crate) const PREFIX_BYTES: usize = 2 + 4;

/// The longest key that LMDB accepts.
pub(crate) const LMDB_KEY_BYTES_MAX: usize = api::moves::STORAGE_KEY_BYTES_MAX;

const _: () = assert!(PREFIX_BYTES + KEY_BYTES_MAX <= LMDB_KEY_BYTES_MAX);

/// Returns the prefix of all keys of one collection in one shard. It is also their key in `counts`.
pub(crate) fn prefix(shard: ShardId, collection: CollectionId) -> [u8; PREFIX_BYTES] {
    let [s0, s1] = shard.0.to_be_bytes();
    let [c0, c1, c2, c3] = collection.0.to_be_bytes();
    [s0, s1, c0, c1, c2, c3]
}

/// The key of a row: `shard:2 | cid:4 | user key`.
pub(crate) fn row(shard: ShardId, collection: CollectionId, key: &[u8]) -> Vec<u8> {
    [&prefix(shard, collection), key].concat()
}

/// Returns the part of a key that follows its [`prefix`].
pub(crate) fn without_prefix(key: &[u8]) -> &[u8] {
    key.get(PREFIX_BYTES..).unwrap_or_default()
}

/// Splits a key into shard, collection and the rest. Returns `None` if it is too short.
pub(crate) fn split(key: &[u8]) -> Option<(ShardId, CollectionId, &[u8])> {
    let (shard, rest) = key.split_first_chunk::<2>()?;
    let (collection, rest) = rest.split_first_chunk::<4>()?;
    let shard = ShardId(u16::from_be_bytes(*shard));
    Some((shard, CollectionId(u32::from_be_bytes(*collection)), rest))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn a_row_key_splits_into_its_parts() {
        let key = row(ShardId(0x0102), CollectionId(0x0304_0506), b"key");
        assert_eq!(key, b"\x01\x02\x03\x04\x05\x06key");
        let parts = (ShardId(0x0102), CollectionId(0x0304_0506), b"key".as_slice());
        assert_eq!(split(&key), Some(parts));
        assert_eq!(split(b"\0\0\0\0\0"), None);
    }

    #[test]
    fn past_a_prefix_comes_the_next_byte_string() {
        assert_eq!(past_prefix(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(past_prefix(b"a\xff\xff"), Some(b"b".to_vec()));
        assert_eq!(past_prefix(b"\xff"), None);
        assert_eq!(past_prefix(b""), None);
    }

    #[test]
    fn fuzz_row_keys() {
        let seeds = [b"key".as_slice(), b""].map(|key| row(ShardId(0x0102), CollectionId(3), key));
        Target::new("row keys", seeds).memory(|_| 0).run(|input| {
            match input.decode(|bytes| split(bytes).is_some()) {
                true => {
                    let (shard, collection, user_key) = split(input.bytes).unwrap();
                    assert_eq!(row(shard, collection, user_key), input.bytes);
                    Taken::Read
                }
                false => Taken::refused("too short for a prefix"),
            }
        });
    }
}
