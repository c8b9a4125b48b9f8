//! Sweep: how do the rows of a dropped collection go away?
//!
//! In steps, each an entry of its own, so that no step holds up the clients'
//! entries for long. Where to go on is not remembered: the counts say which
//! shards still hold rows.

use api::CollectionId;
use disk::Fault;
use heed::RwTxn;

use super::SLICE_ROWS;
use super::fences::Fence;
use super::shards::Shard;
use crate::key;
use crate::row_table::RowTable;
use crate::seal::Record;

/// Deletes up to `rows_max` rows of a fenced collection and marks it swept when
/// none is left. A collection without a fence is left alone.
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
                let what = format!("K3: collection {collection} has counts but no row");
                return Err(Fault::corrupt("sweep collection", rows.tables.path(), what));
            }
            left -= swept;
        }
    }
    *rows.indexed.get(txn, collection)? = None;
    *rows.fences.get(txn, collection)? = Some(Fence { swept: true, ..fence });
    Ok(())
}
