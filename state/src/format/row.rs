//! The encoding of a stored row.
//!
//! `version:8 | flags:1 | expiry_ms:8 | check:16 | [created:8 | writes:8 | lease:8] | value`
//!
//! * version: the shard's sequence when the row was written, or the revision in an ordered
//!   collection. It moves with the shard.
//! * flags: 1 if the three fields of an ordered collection follow the checksum, and otherwise 0.
//! * expiry: when the row expires, in shard time, or 0 for never.
//! * check: the [`checksum`] of the collection, the key and all other fields. It excludes the
//!   shard, so it does not depend on where the row is stored.
//!
//! # Invariants
//!
//! * K1: a row that is read has a valid checksum, or the process stops.

mod known_keys;

use std::io::{self, Write};
use std::path::Path;

use api::CollectionId;
use api::row::{Attributes, LeaseId, Lineage, checksum};
use bytes::Bytes;
use disk::Fault;
use failpoints::InjectedBug;

/// The size of the header that precedes the value.
const HEAD_BYTES: usize = 8 + 1 + 8 + 16;

/// The size of a row's [`Lineage`].
const LINEAGE_BYTES: usize = 3 * 8;

const FLAGS_PLAIN: u8 = 0;
const FLAGS_ORDERED: u8 = 1;

#[cfg(test)]
thread_local! {
    /// How many rows this thread has opened. Tests measure work by it.
    pub(crate) static OPENED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// A row as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row<'t> {
    /// The version of the row's last write.
    pub version: u64,
    /// The row's checksum, which is also its contribution to the collection's digest.
    pub check: u128,
    /// The row's expiry and lineage.
    pub attributes: Attributes,
    /// The value.
    pub value: &'t [u8],
}

impl<'t> Row<'t> {
    /// Creates a row without attributes, and computes its checksum.
    pub(crate) fn new(
        collection: CollectionId,
        user_key: &[u8],
        version: u64,
        value: &'t [u8],
    ) -> Self {
        Self::with(collection, user_key, version, Attributes::default(), value)
    }

    /// Creates a row to be written, and computes its checksum.
    pub(crate) fn with(
        collection: CollectionId,
        user_key: &[u8],
        version: u64,
        attributes: Attributes,
        value: &'t [u8],
    ) -> Self {
        let check = checksum(collection, user_key, version, attributes, value);
        let row = Self { version, check, attributes, value };
        known_keys::insert(collection, user_key, &row);
        row
    }

    /// Decodes a stored row and verifies its checksum (K1). An `Err` describes the corruption.
    pub(crate) fn open(
        collection: CollectionId,
        user_key: &[u8],
        stored: &'t [u8],
    ) -> Result<Self, &'static str> {
        #[cfg(test)]
        OPENED.set(OPENED.get() + 1);

        let row = Self::parse(stored)?;
        if !row.is_intact(collection, user_key) && !InjectedBug::ChecksumUnread.is_active() {
            return Err("row checksum does not match");
        }
        Ok(row)
    }

    /// Whether a [parsed](Self::parse) row was written under this key. Rarely reads a long value.
    pub(crate) fn has_key(&self, collection: CollectionId, user_key: &[u8]) -> bool {
        known_keys::contains(collection, user_key, self) || self.is_intact(collection, user_key)
    }

    fn is_intact(&self, collection: CollectionId, user_key: &[u8]) -> bool {
        let expected = Self::with(collection, user_key, self.version, self.attributes, self.value);
        expected.check == self.check
    }

    /// Decodes a stored row without verifying it, so the result must not reach a client.
    pub(crate) fn parse(stored: &'t [u8]) -> Result<Self, &'static str> {
        let short = "row is too short";
        let number = |bytes: &'t [u8]| {
            bytes
                .split_first_chunk()
                .map(|(head, rest)| (u64::from_be_bytes(*head), rest))
                .ok_or(short)
        };

        let (version, rest) = number(stored)?;
        let (flags, rest) = rest.split_first().ok_or(short)?;
        let (expiry_ms, rest) = number(rest)?;
        let (stored_check, rest) = rest.split_first_chunk().ok_or(short)?;
        let (lineage, value) = match *flags {
            FLAGS_PLAIN => (None, rest),
            FLAGS_ORDERED => {
                let (created, rest) = number(rest)?;
                let (writes, rest) = number(rest)?;
                let (lease, rest) = number(rest)?;
                (Some(Lineage { created, writes, lease: LeaseId::new(lease) }), rest)
            }
            _ => return Err("row has unknown flags"),
        };

        let attributes = Attributes { expiry_ms: (expiry_ms > 0).then_some(expiry_ms), lineage };
        Ok(Self { version, check: u128::from_be_bytes(*stored_check), attributes, value })
    }

    /// Whether the row's TTL has passed at this shard time.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        self.attributes.expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms)
    }

    /// Copies the row for a client. `now_ms` is called only if the row has a TTL.
    pub(crate) fn to_api(self, user_key: &[u8], now_ms: &dyn Fn() -> u64) -> api::row::Row {
        api::row::Row {
            key: Bytes::copy_from_slice(user_key),
            value: Bytes::copy_from_slice(self.value),
            version: self.version,
            ttl_ms: self.attributes.expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(now_ms())),
            lineage: self.attributes.lineage,
        }
    }

    /// The row's contribution to its collection's size in bytes.
    pub(crate) fn counted_bytes(&self, user_key: &[u8]) -> u64 {
        (user_key.len() + self.value.len()) as u64
    }

    /// The encoded size of the row.
    pub(crate) fn stored_bytes(&self) -> usize {
        HEAD_BYTES + self.attributes.lineage.map_or(0, |_| LINEAGE_BYTES) + self.value.len()
    }

    /// Writes the encoded row.
    pub(crate) fn write_to(&self, mut to: impl Write) -> io::Result<()> {
        to.write_all(&self.version.to_be_bytes())?;
        to.write_all(&[self.flags()])?;
        to.write_all(&self.expiry())?;
        to.write_all(&self.check.to_be_bytes())?;
        self.lineage().iter().try_for_each(|lineage| to.write_all(lineage.as_flattened()))?;
        to.write_all(self.value)
    }

    /// Returns the encoded row.
    pub(crate) fn to_vec(self) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(self.stored_bytes());
        self.write_to(&mut encoded).expect("writing to memory succeeds");
        encoded
    }

    fn flags(&self) -> u8 {
        self.attributes.lineage.map_or(FLAGS_PLAIN, |_| FLAGS_ORDERED)
    }

    fn expiry(&self) -> [u8; 8] {
        self.attributes.expiry_ms.unwrap_or(0).to_be_bytes()
    }

    fn lineage(&self) -> Option<[[u8; 8]; 3]> {
        let Lineage { created, writes, lease } = self.attributes.lineage?;
        Some([created, writes, lease.map_or(0, LeaseId::get)].map(u64::to_be_bytes))
    }
}

/// Returns the fault for a corrupt row.
pub(crate) fn broken(row_key: &[u8], what: &str, path: &Path) -> Fault {
    Fault::corrupt("read row", path, format!("{}: {what}", hex::encode(row_key)))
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
