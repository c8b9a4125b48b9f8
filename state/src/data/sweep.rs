//! Deletes the rows of a dropped collection.
//!
//! The sweep runs in steps, one log entry each, so that client entries are never delayed for long.
//! It needs no cursor, because the counts show which shards still have rows.

use api::{CollectionId, RowKind};
use disk::Fault;

use super::SLICE_ROWS;
use crate::format::fences::Fence;
use crate::format::key::{self, Partition};
use crate::overlay::RwTxn;
use crate::rows::table::RowTable;

/// Deletes up to `rows_max` user and system rows of a fenced collection, and marks it as swept when
/// no rows remain. Does nothing if the collection is not fenced.
pub(crate) fn step(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    collection: CollectionId,
    rows_max: u32,
) -> Result<(), Fault> {
    let unswept = rows.fences.get(txn, collection)?.filter(|fence| !fence.swept);
    let Some(fence) = unswept else { return Ok(()) };

    let mut left = rows_max as usize;
    // Earlier entries of this transaction may have added rows.
    rows.write_records(txn)?;
    let occupancy = rows.summary.occupancy.clone();
    let ids = RowKind::ALL.map(|kind| collection.with_kind(kind));
    let partitions = ids.map(|id| occupancy.occupied(id).iter().map(move |shard| (shard, id)));
    for (shard, id) in partitions.into_iter().flatten() {
        while rows.has_rows(txn, Partition { shard, collection: id })? {
            if left == 0 {
                return Ok(());
            }
            let swept = rows.sweep(txn, &key::prefix(shard, id), SLICE_ROWS.min(left))?;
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
