//! Deletes the rows of a dropped collection.
//!
//! The sweep runs in steps, one log entry each, so that client entries are never delayed for long.
//! It needs no cursor, because the counts show which shards still have rows.

use api::CollectionId;
use disk::Fault;
use heed::RwTxn;

use super::SLICE_ROWS;
use super::fences::Fence;
use super::shards::Shard;
use crate::key;
use crate::row_table::RowTable;
use crate::seal::Record;

/// Deletes up to `rows_max` rows of a fenced collection, and marks it as swept when no rows remain.
/// Does nothing if the collection is not fenced.
pub(crate) fn step(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    collection: CollectionId,
    rows_max: u32,
) -> Result<(), Fault> {
    let unswept = rows.fences.get(txn, collection)?.filter(|fence| !fence.swept);
    let Some(fence) = unswept else { return Ok(()) };
    let mut left = rows_max as usize;
    // Earlier entries of this transaction may have assigned shards.
    rows.shards.write_back(txn)?;
    for (shard, _) in Shard::read_all(&rows.tables, txn)? {
        while rows.has_rows(txn, (shard, collection))? {
            if left == 0 {
                return Ok(());
            }
            let swept = rows.sweep(txn, &key::prefix(shard, collection), SLICE_ROWS.min(left))?;
            if swept == 0 {
                let what = format!("K3: collection {collection} has counts but no rows");
                return Err(Fault::corrupt("sweep collection", rows.tables.path(), what));
            }
            left -= swept;
        }
    }
    *rows.indexed.get(txn, collection)? = None;
    *rows.fences.get(txn, collection)? = Some(Fence { swept: true, ..fence });
    Ok(())
}
