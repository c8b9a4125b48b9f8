//! Keeps a group's version floors, above which its shards assign versions.
//!
//! A key of a collection that is created again with another layout belongs to another shard, whose
//! sequence may be lower. So a [drop](crate::meta::drops) raises the floor of those shards. Every
//! group stores it, because a shard may be on its way from a group that has not raised it yet.

use api::ShardId;
use api::limits::SHARDS;
use disk::Fault;

use crate::format::seal::Record;
use crate::format::shards::Shard;
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;

/// The key of the floor of all shards. That of one shard has the shard's number appended.
const KEY_FLOOR: &[u8] = b"version floor";

/// Raises the floor of one shard or of all, and those that are served with it. The others follow
/// in [`lift`].
pub(crate) fn raise(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    shard: Option<ShardId>,
    floor: u64,
) -> Result<(), Fault> {
    if floor <= read(&rows.tables, txn, shard)? {
        return Ok(());
    }
    write_number(&rows.tables, txn, &key(shard), floor)?;

    let shards = shard.map_or(0..SHARDS, |shard| shard.0..shard.0.saturating_add(1).min(SHARDS));
    for shard in shards.map(ShardId) {
        if rows.shards.get(txn, shard)?.is_some_and(|record| record.is_served()) {
            rows.raise_sequence(txn, shard, floor)?;
        }
    }
    Ok(())
}

/// Raises a shard that the group begins to serve to its floor.
pub(super) fn lift(rows: &mut RowTable, txn: &RoTxn<'_>, shard: ShardId) -> Result<(), Fault> {
    let floor = read(&rows.tables, txn, Some(shard))?;
    rows.raise_sequence(txn, shard, floor)
}

fn read(tables: &Tables, txn: &RoTxn<'_>, shard: Option<ShardId>) -> Result<u64, Fault> {
    let of_all = read_number(tables, txn, KEY_FLOOR)?;
    let own = read_number(tables, txn, &key(shard))?;
    Ok(of_all.max(own).unwrap_or(0))
}

fn key(shard: Option<ShardId>) -> Vec<u8> {
    let number = shard.into_iter().flat_map(|shard| shard.0.to_be_bytes());
    KEY_FLOOR.iter().copied().chain(number).collect()
}

impl View {
    /// Returns the version floor of one shard, or that of all.
    pub(crate) fn version_floor(&self, shard: Option<ShardId>) -> Result<u64, Fault> {
        read(&self.tables, &self.txn, shard)
    }

    /// Returns an upper bound on the versions that the group has assigned in one shard, or in all.
    pub(crate) fn highest_version(&self, shard: Option<ShardId>) -> Result<u64, Fault> {
        let Some(shard) = shard else { return Ok(self.rows.summary.highest_sequence) };
        Ok(Shard::read(&self.tables, &self.txn, shard)?.map_or(0, |record| record.sequence))
    }
}
