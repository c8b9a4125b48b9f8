//! Indexing: how do the rows of a collection get into the value index?
//!
//! In bounded steps through the log, so that every replica has the same index and
//! none stands still for it. A row that is written meanwhile gets its entry at
//! once if a step has passed its place, and else from the step that comes there.

use api::limits::SHARDS;
use api::{CollectionId, ShardId};
use disk::Fault;
use heed::RwTxn;

use super::SLICE_ROWS;
use super::indexed::Indexed;
use crate::key;
use crate::row_table::RowTable;

/// Adds the next rows of a collection to the index, `rows_max` at most. One that is
/// being dropped is left alone.
pub(crate) fn step(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    collection: CollectionId,
    rows_max: u32,
) -> Result<(), Fault> {
    if rows.fences.get(txn, collection)?.is_some() {
        return Ok(());
    }
    let indexed = rows.indexed.get(txn, collection)?.clone().unwrap_or(Indexed::NONE);
    let Indexed::UpTo(mut last) = indexed else { return Ok(()) };
    let mut shard = key::split(&last).map_or(0, |(shard, ..)| shard.0);
    let mut left = rows_max as usize;
    while left > 0 && shard < SHARDS {
        let slice = SLICE_ROWS.min(left);
        let row_keys =
            rows.keys_after(txn, &key::prefix(ShardId(shard), collection), &last, slice)?;
        if row_keys.len() < slice {
            shard += 1;
        }
        left -= row_keys.len();
        for row_key in row_keys {
            rows.index(txn, &row_key)?;
            last = row_key;
        }
    }
    // A step that ends exactly on the last row leaves it to the next one to find that out.
    let indexed = if left > 0 { Indexed::All } else { Indexed::UpTo(last) };
    *rows.indexed.get(txn, collection)? = Some(indexed);
    Ok(())
}
