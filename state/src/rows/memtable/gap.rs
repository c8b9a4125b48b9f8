//! Checks that a row is really missing, and not hidden by a damaged key.
//!
//! # Invariants
//!
//! * K10: a lookup that finds no row, and each end of a scan, verify the rows beside them.

use super::Memtable;
use crate::format::row::Row;
use crate::format::tables::Tables;
use crate::format::{blob, key};
use crate::overlay::RoTxn;

/// A longer neighbour is not verified, or each small write could read megabytes. This leaves room
/// for the header of a row whose value has 16 KiB.
const NEIGHBOUR_BYTES_MAX: usize = 17 << 10;

impl Memtable {
    /// Fails if a row beside `row_key` is damaged. Buffered rows are found by keys in memory.
    pub(crate) fn verify_gap(
        &self,
        tables: &Tables,
        txn: &RoTxn<'_>,
        row_key: &[u8],
    ) -> heed::Result<()> {
        // This is `None` for a scan of whole shards, which verifies all of their rows anyway.
        let own_shard = key::split(row_key).map(|(shard, ..)| shard);

        tables.rows.verify_gap(txn, row_key, |neighbour, stored| {
            let Some((shard, collection, user_key)) = key::split(neighbour) else { return false };
            // If this row was in our shard, its checksum cannot tell, because it omits the shard.
            if Some(shard) != own_shard {
                return true;
            }

            let passes = blob::resolve(tables.meta, txn, stored).is_ok_and(|row| {
                row.len() > NEIGHBOUR_BYTES_MAX || Row::is_intact(collection, user_key, row)
            });
            // A row that the memtable has replaced may point to a deleted blob.
            passes || self.buffered.get(neighbour).is_some()
        })
    }
}
