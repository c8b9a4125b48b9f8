//! The encoding of a stored row.
//!
//! `version:8 | flags:1 | expiry_ms:8 | check:16 | value`
//!
//! * version: the shard's sequence when the row was written. It moves with the shard.
//! * flags: always 0, for plain bytes. Reserved for future value types.
//! * expiry: always 0, for never. Reserved for the row's expiry, in group time.
//! * check: the checksum, which is the xxh3_128 of
//!   `cid:4 | key length:2 | key | version:8 | flags:1 | expiry_ms:8 | value`. It excludes the
//!   shard, so it does not depend on where the row is stored.
//!
//! # Invariants
//!
//! * K1: a row that is read has a valid checksum, or the process stops.

use std::io::{self, Write};
use std::path::Path;

use api::CollectionId;
use disk::Fault;
use failpoints::InjectedBug;
use xxhash_rust::xxh3::Xxh3Default;

/// The size of the header that precedes the value.
const HEAD_BYTES: usize = 8 + 1 + 8 + 16;

const FLAGS_PLAIN: u8 = 0;
const EXPIRY_NEVER: u64 = 0;

/// A row as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row<'t> {
    /// The shard's sequence when the row was written.
    pub version: u64,
    /// The row's checksum, which is also its contribution to the collection's digest.
    pub check: u128,
    /// The value.
    pub value: &'t [u8],
}

impl<'t> Row<'t> {
    /// Creates a row to be written, and computes its checksum.
    pub(crate) fn new(
        collection: CollectionId,
        user_key: &[u8],
        version: u64,
        value: &'t [u8],
    ) -> Self {
        Self { version, check: check(collection, user_key, version, value), value }
    }

    /// Decodes a stored row and verifies its checksum (K1). An `Err` describes the corruption.
    pub(crate) fn open(
        collection: CollectionId,
        user_key: &[u8],
        stored: &'t [u8],
    ) -> Result<Self, &'static str> {
        let short = "row is too short";
        let (version, rest) = stored.split_first_chunk().ok_or(short)?;
        let (flags, rest) = rest.split_first().ok_or(short)?;
        let (expiry, rest) = rest.split_first_chunk().ok_or(short)?;
        let (stored_check, value) = rest.split_first_chunk().ok_or(short)?;
        if *flags != FLAGS_PLAIN {
            return Err("row has unknown flags");
        }
        if u64::from_be_bytes(*expiry) != EXPIRY_NEVER {
            return Err("row has an expiry, which this release does not support");
        }
        let row = Self::new(collection, user_key, u64::from_be_bytes(*version), value);
        let passes = row.check == u128::from_be_bytes(*stored_check);
        if !passes && !InjectedBug::ChecksumUnread.is_active() {
            return Err("row checksum does not match");
        }
        Ok(row)
    }

    /// The row's contribution to its collection's size in bytes.
    pub(crate) fn counted_bytes(&self, user_key: &[u8]) -> u64 {
        (user_key.len() + self.value.len()) as u64
    }

    /// The encoded size of the row.
    pub(crate) fn stored_bytes(&self) -> usize {
        HEAD_BYTES + self.value.len()
    }

    /// Writes the encoded row.
    pub(crate) fn write_to(&self, mut to: impl Write) -> io::Result<()> {
        to.write_all(&self.version.to_be_bytes())?;
        to.write_all(&[FLAGS_PLAIN])?;
        to.write_all(&EXPIRY_NEVER.to_be_bytes())?;
        to.write_all(&self.check.to_be_bytes())?;
        to.write_all(self.value)
    }
}

/// Returns the fault for a corrupt row.
pub(crate) fn broken(row_key: &[u8], what: &str, path: &Path) -> Fault {
    Fault::corrupt("read row", path, format!("{}: {what}", hex::encode(row_key)))
}

fn check(collection: CollectionId, user_key: &[u8], version: u64, value: &[u8]) -> u128 {
    let key_bytes = u16::try_from(user_key.len()).expect("keys are short");
    let mut hasher = Xxh3Default::new();
    hasher.update(&collection.0.to_be_bytes());
    hasher.update(&key_bytes.to_be_bytes());
    hasher.update(user_key);
    hasher.update(&version.to_be_bytes());
    hasher.update(&[FLAGS_PLAIN]);
    hasher.update(&EXPIRY_NEVER.to_be_bytes());
    hasher.update(value);
    hasher.digest128()
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target, every_damage};

    use super::*;

    const COLLECTION: CollectionId = CollectionId(3);

    fn stored(value: &[u8]) -> Vec<u8> {
        let mut stored = Vec::new();
        Row::new(COLLECTION, b"key", 7, value).write_to(&mut stored).unwrap();
        stored
    }

    #[test]
    fn the_bytes_of_a_known_row_never_change() {
        let golden = concat!(
            "0000000000000007",
            "00",
            "0000000000000000",
            "ba467d31293c78717264cb97e7a24c0a",
            "76616c7565"
        );
        assert_eq!(hex::encode(stored(b"value")), golden);
        let checked =
            [&[0, 0, 0, 3, 0, 3][..], b"key", &[0, 0, 0, 0, 0, 0, 0, 7], &[0; 1 + 8], b"value"];
        let check = xxhash_rust::xxh3::xxh3_128(&checked.concat());
        assert_eq!(Row::new(COLLECTION, b"key", 7, b"value").check, check);
    }

    #[test]
    fn a_row_opens_under_its_key_only() {
        let stored = stored(b"value");
        let row = Row::open(COLLECTION, b"key", &stored).unwrap();
        assert_eq!((row.version, row.value), (7, b"value".as_slice()));
        assert!(Row::open(COLLECTION, b"kex", &stored).is_err());
        assert!(Row::open(CollectionId(4), b"key", &stored).is_err());
    }

    #[test]
    fn no_damage_to_a_row_goes_unseen() {
        for bytes in [0, 1, 9, 100, 300] {
            let value = vec![0x5a; bytes];
            every_damage(&stored(&value), |what, damaged| {
                assert!(Row::open(COLLECTION, b"key", damaged).is_err(), "{bytes} bytes: {what}");
            });
        }
    }

    #[test]
    fn fuzz_rows() {
        let values: [&[u8]; 3] = [b"", b"value", &[0; 200]];
        Target::new("rows", values.map(stored)).memory(|_| 0).run(|input| {
            // Any value survives a round trip.
            let row = stored(input.bytes);
            assert_eq!(Row::open(COLLECTION, b"key", &row).unwrap().value, input.bytes);
            match input.decode(|row| Row::open(COLLECTION, b"key", row).map(|row| row.version)) {
                Ok(version) => {
                    let row = Row::open(COLLECTION, b"key", input.bytes).unwrap();
                    assert_eq!((version, stored(row.value)), (7, input.bytes.to_vec()));
                    Taken::Read
                }
                Err(why) => Taken::refused(why),
            }
        });
    }
}
