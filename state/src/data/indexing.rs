//! Builds the value index of a collection.
//!
//! The index is built in bounded steps that go through the log, so that every replica has the same
//! index and none stalls while building it. A row that is written during the build is indexed
//! immediately if the build has passed its key, and otherwise by the step that reaches it.

use api::limits::SHARDS;
use api::{CollectionId, ShardId};
use disk::Fault;

use super::SLICE_ROWS;
use crate::format::indexed::Indexed;
use crate::format::key;
use crate::overlay::RwTxn;
use crate::rows::table::RowTable;

/// Adds up to `rows_max` more rows of a collection to the index. Does nothing if the collection is
/// being dropped.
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
        for row_key in row_keys {
            left = left.saturating_sub(rows.index(txn, &row_key)?);
            last = row_key;
            if left == 0 {
                break;
            }
        }
    }

    // If a step ends exactly on the last row, the next step detects that the index is complete.
    let indexed = if left > 0 { Indexed::All } else { Indexed::UpTo(last) };
    *rows.indexed.get(txn, collection)? = Some(indexed);
    Ok(())
}
