//! Reads and writes records that have a [seal](crate::overlay::seal).

use std::ops::Bound;
use std::path::Path;

use api::codec::Malformed;
use api::{CollectionId, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use super::blob::Pointer;
use super::key::{self, Partition};
use super::tables::{Table, Tables};
pub(crate) use crate::overlay::seal::{open, seal};
use crate::overlay::{RoTxn, RwTxn};

/// A small typed value, sealed in a table of its own.
pub(crate) trait Record: Clone + PartialEq {
    type Key: Key;

    /// The names of the record and of its operations, for use in fault messages.
    const NAME: &str;
    const READ: &str;
    const WRITE: &str;
    const READ_ALL: &str = Self::READ;
    const DELETE: &str = Self::WRITE;
    /// Where these records end, if other rows follow in their table.
    const END: Bound<&[u8]> = Bound::Unbounded;

    fn table(tables: &Tables) -> Table;
    fn encode(&self) -> Vec<u8>;
    fn decode(body: &[u8]) -> Result<Self, Malformed>;

    /// Checks and decodes a stored value.
    fn open(key: &[u8], value: &[u8], path: &Path) -> Result<Self, Fault> {
        let body = open(key, value).ok_or_else(|| broken(key, path))?;
        Self::decode(body).map_err(|error| {
            let what = format!("{} {}: {error}", Self::NAME, hex::encode(key));
            Fault::corrupt(Self::READ, path, what)
        })
    }

    fn read(tables: &Tables, txn: &RoTxn<'_>, key: Self::Key) -> Result<Option<Self>, Fault> {
        let key = key.encode();
        let path = tables.path();
        let table = Self::table(tables);
        let value = table.get(txn, key.as_ref()).or_fault("read state row", path)?;
        if value.is_none() {
            table.verify_gap(txn, key.as_ref(), is_intact).or_fault(Self::READ, path)?;
        }
        value.map(|value| Self::open(key.as_ref(), value, path)).transpose()
    }

    /// Reads all records, in key order.
    fn read_all(tables: &Tables, txn: &RoTxn<'_>) -> Result<Vec<(Self::Key, Self)>, Fault> {
        let mut all = Vec::new();
        let path = tables.path();
        let rows = Self::table(tables).range(txn, &(Bound::Unbounded, Self::END));
        for row in rows.or_fault(Self::READ_ALL, path)? {
            let (key, value) = row.or_fault(Self::READ_ALL, path)?;
            let decoded = Key::decode(key).ok_or_else(|| broken(key, path))?;
            all.push((decoded, Self::open(key, value, path)?));
        }
        Ok(all)
    }

    /// Stores `record`, or deletes the stored record if it is `None`.
    fn write(
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        key: Self::Key,
        record: Option<&Self>,
    ) -> Result<(), Fault> {
        let table = Self::table(tables);
        let key = key.encode();
        let path = tables.path();
        match record.map(|record| seal(key.as_ref(), record.encode())) {
            Some(value) => table.put(txn, key.as_ref(), &value).or_fault(Self::WRITE, path),
            None => table.delete(txn, key.as_ref()).map(drop).or_fault(Self::DELETE, path),
        }
    }
}

/// The key of a [`Record`].
pub(crate) trait Key: Copy + Ord {
    fn encode(self) -> impl AsRef<[u8]>;
    fn decode(key: &[u8]) -> Option<Self>;
}

impl Key for ShardId {
    fn encode(self) -> impl AsRef<[u8]> {
        self.0.to_be_bytes()
    }

    fn decode(key: &[u8]) -> Option<Self> {
        key.try_into().ok().map(u16::from_be_bytes).map(Self)
    }
}

impl Key for CollectionId {
    fn encode(self) -> impl AsRef<[u8]> {
        self.0.to_be_bytes()
    }

    fn decode(key: &[u8]) -> Option<Self> {
        key.try_into().ok().map(u32::from_be_bytes).map(Self)
    }
}

impl Key for Partition {
    fn encode(self) -> impl AsRef<[u8]> {
        key::prefix(self.shard, self.collection)
    }

    fn decode(key: &[u8]) -> Option<Self> {
        let (shard, collection, rest) = key::split(key)?;
        rest.is_empty().then_some(Self { shard, collection })
    }
}

/// Reads the value under `key`, verifies its seal, and returns its body.
pub(crate) fn read<'t>(
    table: Table,
    txn: &'t RoTxn<'_>,
    key: &[u8],
    path: &Path,
) -> Result<Option<&'t [u8]>, Fault> {
    let value = table.get(txn, key).or_fault("read state row", path)?;
    let Some(value) = value else { return Ok(None) };
    let body = open(key, value).ok_or_else(|| broken(key, path))?;
    Ok(Some(body))
}

/// Returns the fault for a value with an invalid seal.
pub(crate) fn broken(key: &[u8], path: &Path) -> Fault {
    let what = format!("checksum of row {} does not match", hex::encode(key));
    Fault::corrupt("read state row", path, what)
}

/// Blobs share a table with records, and have no seal.
fn is_intact(key: &[u8], value: &[u8]) -> bool {
    Pointer::parse(key).is_some() || open(key, value).is_some()
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target, every_damage};

    use super::*;

    #[test]
    fn a_sealed_value_opens_under_its_key_only() {
        let value = seal(b"key", b"body".to_vec());
        assert_eq!(open(b"key", &value), Some(b"body".as_slice()));
        assert_eq!(open(b"yek", &value), None);
    }

    #[test]
    fn no_damage_to_a_sealed_value_goes_unseen() {
        for bytes in [0, 1, 9, 100, 300] {
            every_damage(&seal(b"key", vec![0x5a; bytes]), |what, damaged| {
                assert_eq!(open(b"key", damaged), None, "{bytes} bytes: {what}");
            });
        }
    }

    #[test]
    fn fuzz_seals() {
        let seeds = [seal(b"key", vec![]), seal(b"key", b"body".to_vec())];
        Target::new("seals", seeds).memory(|_| 0).run(|input| {
            let sealed = seal(b"key", input.bytes.to_vec());
            assert_eq!(open(b"key", &sealed), Some(input.bytes));
            match input.decode(|value| open(b"key", value).is_some()) {
                true => {
                    let body = open(b"key", input.bytes).unwrap();
                    assert_eq!(seal(b"key", body.to_vec()), input.bytes);
                    Taken::Read
                }
                false => Taken::refused("invalid seal"),
            }
        });
    }
}
