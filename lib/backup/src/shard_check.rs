//! Checks the rows of each shard against the counts and digests in its last part (Y1).
//!
//! The node that exports the rows, the writer and the reader all run this check. A restore makes
//! the same one on what it has imported.

use std::collections::BTreeMap;

use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::row::checksum;
use api::{CollectionId, ShardId, ShardSet};
use xxhash_rust::xxh3::xxh3_128;

/// Checks the parts of some shards, in the order of their export. Its memory does not grow with the
/// number of rows or collections.
pub struct ShardCheck {
    pub(crate) unended: ShardSet,
    /// If set, the digests of all other collections are ignored.
    pub(crate) only: Option<CollectionId>,
    open: BTreeMap<ShardId, Seen>,
}

/// The rows so far of a shard that has not ended, system rows included.
#[derive(Default)]
struct Seen {
    size: Size,
    /// The sum of their [`fingerprint`]s.
    fingerprint: u128,
    last_key: Vec<u8>,
}

impl ShardCheck {
    /// Starts before the first part of `shards`.
    pub fn new(shards: ShardSet) -> Self {
        Self { unended: shards, only: None, open: BTreeMap::new() }
    }

    /// Checks the next part. The error says what is wrong.
    pub fn add(&mut self, part: &Part) -> Result<(), String> {
        part.rows.iter().try_for_each(|row| self.row(row))?;
        part.requests.iter().try_for_each(|(header, _)| self.is_open(header.shard))?;
        part.end.iter().try_for_each(|end| self.end(end))
    }

    fn row(&mut self, row: &MovedRow) -> Result<(), String> {
        let (shard, collection, key) = row.place().ok_or("a key is too short")?;
        self.is_open(shard)?;
        // To a restore, version 0 means that the row was deleted.
        if row.version == 0 || !row.is_well_formed() {
            return Err(format!("shard {shard} has a malformed row"));
        }

        // A restore would store a repeated key once, and then miss a row.
        let has_digest = self.compares_digest(collection);
        let seen = self.open.entry(shard).or_default();
        if row.key <= seen.last_key {
            return Err(format!("shard {shard} has a row twice or out of order"));
        }
        row.key[..].clone_into(&mut seen.last_key);

        let size = Size { rows: 1, bytes: (key.len() + row.value.len()) as u64 };
        seen.size.rows += size.rows;
        seen.size.bytes += size.bytes;
        if has_digest {
            let digest = checksum(collection, key, row.version, row.attributes, &row.value);
            seen.fingerprint = seen.fingerprint.wrapping_add(fingerprint(collection, size, digest));
        }
        Ok(())
    }

    fn end(&mut self, end: &End) -> Result<(), String> {
        let [(shard, _)] = end.sequences[..] else { return Err("invalid end of shard".to_owned()) };
        self.is_open(shard)?;
        let ended: ShardSet = [shard].into_iter().collect();
        self.unended = self.unended - ended;

        let seen = self.open.remove(&shard).unwrap_or_default();
        let mut sizes = end.counts.iter().map(|(_, size, _)| *size);
        if seen.size != sizes.clone().sum() || sizes.any(|size| size.rows == 0) {
            return Err(format!("shard {shard} has too few or too many rows"));
        }

        let compared = end.counts.iter().filter(|(id, ..)| self.compares_digest(*id));
        let fingerprints = compared.map(|&(id, size, digest)| fingerprint(id, size, digest));
        if seen.fingerprint != fingerprints.fold(0, u128::wrapping_add) {
            return Err(format!("the rows of shard {shard} do not match their digests"));
        }
        Ok(())
    }

    fn compares_digest(&self, collection: CollectionId) -> bool {
        self.only.is_none_or(|only| only == collection.base())
    }

    fn is_open(&self, shard: ShardId) -> Result<(), String> {
        if !self.unended.contains(shard) {
            return Err(format!("shard {shard} appears twice or does not exist"));
        }
        Ok(())
    }
}

/// Condenses the size and the digest of some rows of a collection, so that one sum can stand for
/// all collections of a shard.
///
/// It is linear, so the fingerprints of single rows add up to that of their total. Each collection
/// has its own factor, so a sum also changes if rows are counted under the wrong one. The factor is
/// odd, so the product loses no bit.
fn fingerprint(collection: CollectionId, size: Size, digest: u128) -> u128 {
    let size = u128::from(size.rows) << 64 | u128::from(size.bytes);
    let factor = xxh3_128(&collection.0.to_be_bytes()) | 1;
    digest.wrapping_add(size).wrapping_mul(factor)
}
