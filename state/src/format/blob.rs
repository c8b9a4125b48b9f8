//! Blobs: long rows that are stored in the order of their creation, instead of under their key.
//!
//! A blob is in the table `meta`: `255 | number:8` -> row. That key is the blob's *pointer*, and
//! takes the row's place in `rows` or `recent`. A pointer needs no checksum, because the row's
//! checksum covers its key, and so fails under any other.
//!
//! A number is `sequence << 24 | tag`, where the tag is a hash of the row's collection and key. It
//! shows that a key is intact without a read of the blob. A pointer may also have any other number.
//!
//! # Invariants
//!
//! * K9: each blob has exactly one current row that points to it.

use std::io::{self, Write};
use std::ops::Bound;

use api::CollectionId;
use heed::MdbError;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::key::KeyBounds;
use super::row::Row;
use super::tables::{Table, Tables};
use crate::overlay::RoTxn;

/// The first byte of a blob's key. It is the highest, so that new blobs are appended to the table.
const KIND_BLOB: u8 = u8::MAX;

/// No row is this short.
const POINTER_BYTES: usize = 1 + 8;

/// The low bits of a number. One damaged key in 16 million has the tag of the intact one.
const TAG_MASK: u64 = (1 << 24) - 1;

/// Later numbers only count up, because tags would use up the rest after another 2^39 blobs.
const TAGGED_MAX: u64 = 1 << 63;

/// The keys of the table `meta` that do not belong to blobs.
pub(crate) const OTHER_RECORDS: KeyBounds<'static> =
    (Bound::Unbounded, Bound::Excluded(&[KIND_BLOB]));

/// The key of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer([u8; POINTER_BYTES]);

impl Pointer {
    /// Returns the pointer in `stored`, or `None` if that is a row. Does not read a row's bytes.
    pub(crate) fn parse(stored: &[u8]) -> Option<Self> {
        stored.try_into().ok().map(Self).filter(|pointer| pointer.0[0] == KIND_BLOB)
    }

    /// Returns the pointer for a new blob with this row, given that of the last blob.
    pub(crate) fn after(last: Option<Self>, collection: CollectionId, user_key: &[u8]) -> Self {
        Self::numbered(match last.map(Self::number) {
            None => tag(collection, user_key),
            Some(last @ ..TAGGED_MAX) => (last | TAG_MASK) + 1 + tag(collection, user_key),
            Some(last) => last + 1,
        })
    }

    /// Returns the pointer with this [number](Self::number).
    pub(crate) fn numbered(number: u64) -> Self {
        let mut key = [KIND_BLOB; POINTER_BYTES];
        key[1..].copy_from_slice(&number.to_be_bytes());
        Self(key)
    }

    /// Whether the pointer itself shows that it was made for this row.
    pub(crate) fn is_for(self, collection: CollectionId, user_key: &[u8]) -> bool {
        self.number() & TAG_MASK == tag(collection, user_key)
    }

    /// The blob's place in the order of all blobs.
    pub(crate) fn number(self) -> u64 {
        let Self([_, number @ ..]) = self;
        u64::from_be_bytes(number)
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.0
    }
}

fn tag(collection: CollectionId, user_key: &[u8]) -> u64 {
    xxh3_64_with_seed(user_key, collection.0.into()) & TAG_MASK
}

/// What is written under a row's key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stored<'a> {
    Row(&'a Row<'a>),
    Pointer(Pointer),
}

impl Stored<'_> {
    /// The encoded size.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::Row(row) => row.stored_bytes(),
            Self::Pointer(_) => POINTER_BYTES,
        }
    }

    pub(crate) fn write_to(self, mut to: impl Write) -> io::Result<()> {
        match self {
            Self::Row(row) => row.write_to(to),
            Self::Pointer(pointer) => to.write_all(pointer.key()),
        }
    }
}

/// Returns the encoded row that `stored` is, or points to in the table `meta`.
pub(crate) fn resolve<'t>(
    meta: Table,
    txn: &'t RoTxn<'_>,
    stored: &'t [u8],
) -> heed::Result<&'t [u8]> {
    Pointer::parse(stored).map_or(Ok(stored), |pointer| read(meta, txn, pointer))
}

/// Returns the encoded row of a blob in the table `meta`.
pub(crate) fn read<'t>(
    meta: Table,
    txn: &'t RoTxn<'_>,
    pointer: Pointer,
) -> heed::Result<&'t [u8]> {
    Ok(meta.get(txn, pointer.key())?.ok_or(MdbError::Corrupted)?)
}

/// Whether a key of the table `meta` is among the [`OTHER_RECORDS`].
pub(crate) fn is_other_record(key: &[u8]) -> bool {
    key.first() != Some(&KIND_BLOB)
}

/// Returns the pointer of the last blob.
pub(crate) fn last(tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<Option<Pointer>> {
    Ok(tables.meta.last(txn)?.and_then(|(key, _)| Pointer::parse(key)))
}

/// Counts the blobs, without reading their pages.
pub(crate) fn count(tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<u64> {
    let mut others = tables.meta.range(txn, &OTHER_RECORDS)?;
    let others = others.try_fold(0, |count, record| record.map(|_| count + 1))?;
    Ok(tables.meta.len(txn)?.saturating_sub(others))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: CollectionId = CollectionId(7);

    #[test]
    fn a_new_pointer_follows_any_last_one_and_proves_only_its_own_key() {
        for last in [0, 1, TAG_MASK, TAG_MASK + 1, 123_456_789, TAGGED_MAX - 1] {
            let next = Pointer::after(Some(Pointer::numbered(last)), ID, b"key");
            assert!(next.number() > last && next.is_for(ID, b"key"), "{last}");
            assert!(!next.is_for(ID, b"kex") && !next.is_for(CollectionId(6), b"key"));
        }
    }

    #[test]
    fn numbers_do_not_run_out() {
        let last = Pointer::numbered(TAGGED_MAX);
        assert_eq!(Pointer::after(Some(last), ID, b"key").number(), TAGGED_MAX + 1);
    }
}
