//! Shard time: the clock of a shard's TTLs, history and lease estimates.
//!
//! It is group time plus an offset, which is zero unless the shard has met a group with another
//! time. Groups differ once wall clocks have run ahead, because group time never goes back. With
//! the offset, a shard keeps its own time in any group, and no row has to be rewritten.
//!
//! # Invariants
//!
//! * TTL-3: neither a move nor a skip of group time changes the time that a row has left.

use api::ShardId;
use disk::Fault;

use crate::format::seal::Record;
use crate::format::shards::{Ownership, Shard};
use crate::format::time::TimeOffset;
use crate::overlay::{RoTxn, RwTxn};
use crate::rows::table::RowTable;

/// Stores a shard's offset.
pub(super) fn set_offset(
    rows: &mut RowTable,
    txn: &RoTxn<'_>,
    shard: ShardId,
    offset: TimeOffset,
) -> Result<(), Fault> {
    rows.shards.get(txn, shard)?.get_or_insert_default().time_offset = offset;
    rows.summary.set_time_offset(shard, offset);
    Ok(())
}

/// Keeps the time of all shards unchanged while group time skips `skipped_ms`.
pub(crate) fn hold(rows: &mut RowTable, txn: &mut RwTxn<'_>, skipped_ms: u64) -> Result<(), Fault> {
    rows.write_records(txn)?;
    for (number, shard) in Shard::read_all(&rows.tables, txn)? {
        if shard.state != Ownership::Absent {
            let offset = TimeOffset(shard.time_offset.0.saturating_sub_unsigned(skipped_ms));
            set_offset(rows, txn, number, offset)?;
        }
    }
    Ok(())
}
