//! Keeps a group's version floor: all shards that it serves assign only higher versions.
//!
//! A key of a collection that is created again with another layout belongs to another shard, whose
//! sequence may be lower. So each [drop](crate::meta::drops) raises the floor of every group.

use api::ShardId;
use disk::Fault;

use crate::format::seal::Record;
use crate::format::shards::Shard;
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;

const KEY_FLOOR: &[u8] = b"version floor";

/// Raises the floor, and the served shards with it. The others follow in [`lift`].
pub(crate) fn raise(rows: &mut RowTable, txn: &mut RwTxn<'_>, floor: u64) -> Result<(), Fault> {
    if floor <= read(&rows.tables, txn)? {
        return Ok(());
    }
    write_number(&rows.tables, txn, KEY_FLOOR, floor)?;

    rows.shards.write_back(txn)?;
    for (number, shard) in Shard::read_all(&rows.tables, txn)? {
        if shard.is_served() {
            rows.raise_sequence(txn, number, floor)?;
        }
    }
    Ok(())
}

/// Raises a shard that the group begins to serve to the floor.
pub(super) fn lift(rows: &mut RowTable, txn: &RoTxn<'_>, shard: ShardId) -> Result<(), Fault> {
    let floor = read(&rows.tables, txn)?;
    rows.raise_sequence(txn, shard, floor)
}

fn read(tables: &Tables, txn: &RoTxn<'_>) -> Result<u64, Fault> {
    Ok(read_number(tables, txn, KEY_FLOOR)?.unwrap_or(0))
}

impl View {
    /// Returns the group's version floor.
    pub fn version_floor(&self) -> Result<u64, Fault> {
        read(&self.tables, &self.txn)
    }

    /// Returns an upper bound on all versions that the group has assigned.
    pub fn highest_version(&self) -> u64 {
        self.rows.summary.highest_sequence
    }
}
