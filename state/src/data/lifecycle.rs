//! Prepares a new data group, assigns its shards, and closes it when the last groups are removed.
//!
//! Preparing and closing each store a number in the `system` table: `first sequence` and `closed`.
//!
//! # Invariants
//!
//! * O6: a group has the fence of every earlier drop before it gets a shard.

use api::limits::SHARDS;
use api::payload::Prepare;
use api::reshard::Watermark;
use api::{CollectionId, Epoch, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use super::floor;
use crate::dedup::Dedup;
use crate::format::fences::Fence;
use crate::format::indexed::Indexed;
use crate::format::seal::Record;
use crate::format::shards::{Ownership, Shard};
use crate::format::tables::Tables;
use crate::format::time::{read_number, write_number};
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;

const KEY_FIRST_SEQUENCE: &[u8] = b"first sequence";
const KEY_CLOSED: &[u8] = b"closed";

/// Gives a new group the fences, index states and watermark that it starts from.
///
/// A group without rows has nothing to sweep or index, so both are marked as complete. For that
/// reason the entry is ignored once the group has a shard, and so may have rows.
pub(crate) fn prepare(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    dedup: &mut Dedup,
    Prepare { config, watermark, first, collections }: &Prepare,
) -> Result<(), Fault> {
    rows.write_records(txn)?;
    if !rows.tables.shards.is_empty(txn).or_fault(Shard::READ_ALL, rows.tables.path())? {
        return Ok(());
    }
    for (collection, indexed) in (first.0..=u32::MAX).map(CollectionId).zip(collections) {
        let fence = rows.fences.get(txn, collection)?;
        if indexed.is_none() || fence.is_some() {
            fence.get_or_insert(Fence { config: *config, swept: true });
            *rows.indexed.get(txn, collection)? = None;
        } else if *indexed == Some(true) {
            *rows.indexed.get(txn, collection)? = Some(Indexed::All);
        }
    }
    let sequence = watermark.sequence.max(first_sequence(&rows.tables, txn)?);
    write_number(&rows.tables, txn, KEY_FIRST_SEQUENCE, sequence)?;
    dedup.raise_floors(&rows.tables, txn, [watermark.time_ms; 2])
}

/// Stops serving all shards, permanently.
pub(crate) fn close(rows: &mut RowTable, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
    rows.write_records(txn)?;
    for (number, shard) in Shard::read_all(&rows.tables, txn)? {
        if shard.is_served() {
            *rows.shards.get(txn, number)? = Some(Shard { state: Ownership::Frozen, ..shard });
        }
    }
    write_number(&rows.tables, txn, KEY_CLOSED, 1)
}

pub(crate) fn is_closed(tables: &Tables, txn: &RoTxn<'_>) -> Result<bool, Fault> {
    Ok(read_number(tables, txn, KEY_CLOSED)?.is_some())
}

/// Returns the initial sequence for a shard that is assigned to this group rather than moved to it.
fn first_sequence(tables: &Tables, txn: &RoTxn<'_>) -> Result<u64, Fault> {
    Ok(read_number(tables, txn, KEY_FIRST_SEQUENCE)?.unwrap_or(0))
}

/// Makes the group serve `shards`. Shard numbers that are out of range are skipped, because no key
/// maps to them.
pub(crate) fn assign(
    rows: &mut RowTable,
    txn: &RoTxn<'_>,
    epoch: Epoch,
    shards: &[ShardId],
) -> Result<(), Fault> {
    let sequence = first_sequence(&rows.tables, txn)?;
    for number in shards.iter().filter(|shard| shard.0 < SHARDS) {
        let shard =
            rows.shards.get(txn, *number)?.get_or_insert(Shard { sequence, ..Shard::default() });
        let after = shard.assigned(epoch);
        assert!(after.epoch >= shard.epoch, "the epoch of shard {number} decreased");
        *shard = after;
        floor::lift(rows, txn, *number)?;
    }
    Ok(())
}

impl View {
    /// Returns the highest version and time that the group has reached. The result is final once
    /// the group is closed.
    pub fn watermark(&self) -> Result<Watermark, Fault> {
        let shards = Shard::read_all(&self.tables, &self.txn)?;
        Ok(Watermark {
            sequence: shards.iter().map(|(_, shard)| shard.sequence).max().unwrap_or(0),
            time_ms: self.group_time_ms()?.max(self.latest_issued_ms()?),
        })
    }
}
