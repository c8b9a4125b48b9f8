//! The row count, size and digest of each collection in each shard.
//!
//! `shard:2 | cid:4` -> sealed `rows:8 | bytes:8 | digest:16`. The digest is the sum of the rows'
//! checksums modulo 2^128, so it does not depend on the order of writes and is cheap to maintain. A
//! collection with no rows in a shard has no record here, which lets scans and sweeps skip that
//! shard.
//!
//! # Invariants
//!
//! * K3: the stored counts equal the result of counting the rows.

use std::collections::BTreeMap;

use api::codec::{Malformed, Reader};
use api::reshard::Size;
use api::{CollectionId, ShardSet};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use super::key::Partition;
use super::row::Row;
use super::seal::{self, Key, Record};
use super::tables::{Table, Tables};
use crate::overlay::RoTxn;

/// The number, size and digest of a set of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of rows.
    pub rows: u64,
    /// The total bytes of their keys and values.
    pub bytes: u64,
    /// The sum of the rows' checksums. It is the same on every replica at the same applied index.
    pub digest: u128,
}

impl Counts {
    /// Adds a row to the counts.
    pub(crate) fn add(&mut self, user_key: &[u8], row: &Row<'_>) {
        self.rows += 1;
        self.bytes += row.counted_bytes(user_key);
        self.digest = self.digest.wrapping_add(row.check);
    }

    /// Removes a row from the counts. Returns `None` if the counts cannot have included it.
    pub(crate) fn subtract(&mut self, bytes: u64, check: u128) -> Option<()> {
        self.rows = self.rows.checked_sub(1)?;
        self.bytes = self.bytes.checked_sub(bytes)?;
        self.digest = self.digest.wrapping_sub(check);
        (self.rows > 0 || *self == Self::default()).then_some(())
    }

    /// Returns the combined counts of two sets of rows.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows + other.rows,
            bytes: self.bytes + other.bytes,
            digest: self.digest.wrapping_add(other.digest),
        }
    }
}

/// Returns the size and digest of each collection that has rows in `shards`, ordered by id.
pub(crate) fn by_collection(
    tables: &Tables,
    txn: &RoTxn<'_>,
    shards: ShardSet,
) -> Result<Vec<(CollectionId, Size, u128)>, Fault> {
    let mut sums = BTreeMap::<_, Counts>::new();
    let path = tables.path();
    for shard in shards.iter() {
        let rows = tables.counts.prefix_iter(txn, &shard.0.to_be_bytes());
        for row in rows.or_fault(Counts::READ, path)? {
            let (key, value) = row.or_fault(Counts::READ, path)?;
            let partition = Partition::decode(key).ok_or_else(|| seal::broken(key, path))?;
            let sum = sums.entry(partition.collection).or_default();
            *sum = sum.plus(Counts::open(key, value, path)?);
        }
    }

    let split = |(id, Counts { rows, bytes, digest })| (id, Size { rows, bytes }, digest);
    Ok(sums.into_iter().map(split).collect())
}

impl Record for Counts {
    type Key = Partition;

    const NAME: &str = "counts";
    const READ: &str = "read counts";
    const WRITE: &str = "write counts";
    const DELETE: &str = "delete counts";

    fn table(tables: &Tables) -> Table {
        tables.counts
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(8 + 8 + 16 + 8);
        body.extend_from_slice(&self.rows.to_be_bytes());
        body.extend_from_slice(&self.bytes.to_be_bytes());
        body.extend_from_slice(&self.digest.to_be_bytes());
        body
    }

    fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        let counts = Self {
            rows: reader.u64("rows")?,
            bytes: reader.u64("bytes")?,
            digest: u128::from_be_bytes(reader.array("digest")?),
        };
        reader.end()?;
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_counts() {
        let seeds = [Counts::default(), Counts { rows: 1, bytes: 2, digest: 3 }];
        let seeds = seeds.map(|counts| counts.encode());
        Target::new("counts", seeds).run(|input| match input.decode(Counts::decode) {
            Ok(counts) => {
                assert_eq!(counts.encode(), input.bytes);
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        });
    }
}
