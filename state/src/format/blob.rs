//! Blobs: long rows that are stored in the order of their creation, instead of under their key.
//!
//! A blob is in the table `meta`: `255 | number:8` -> row. That key is the blob's *pointer*, and
//! takes the row's place in `rows` or `recent`. A pointer needs no checksum, because the row's
//! checksum covers its key, and so fails under any other.
//!
//! # Invariants
//!
//! * K9: each blob has exactly one current row that points to it.

use std::io::{self, Write};
use std::ops::Bound;

use heed::MdbError;

use super::key::KeyBounds;
use super::row::Row;
use super::tables::{Table, Tables};
use crate::overlay::RoTxn;

/// The first byte of a blob's key. It is the highest, so that new blobs are appended to the table.
const KIND_BLOB: u8 = u8::MAX;

/// No row is this short.
const POINTER_BYTES: usize = 1 + 8;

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

    /// Returns a pointer that follows those of all blobs.
    pub(crate) fn next(tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<Self> {
        let last = tables.meta.last(txn)?.and_then(|(key, _)| Self::parse(key));
        Ok(last.map_or(Self::numbered(0), Self::successor))
    }

    pub(crate) fn successor(self) -> Self {
        let Self([_, number @ ..]) = self;
        Self::numbered(u64::from_be_bytes(number) + 1)
    }

    fn numbered(number: u64) -> Self {
        let mut key = [KIND_BLOB; POINTER_BYTES];
        key[1..].copy_from_slice(&number.to_be_bytes());
        Self(key)
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.0
    }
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
    let Some(pointer) = Pointer::parse(stored) else { return Ok(stored) };
    Ok(meta.get(txn, pointer.key())?.ok_or(MdbError::Corrupted)?)
}

/// Counts the blobs, without reading their pages.
pub(crate) fn count(tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<u64> {
    let mut others = tables.meta.range(txn, &OTHER_RECORDS)?;
    let others = others.try_fold(0, |count, record| record.map(|_| count + 1))?;
    Ok(tables.meta.len(txn)?.saturating_sub(others))
}
