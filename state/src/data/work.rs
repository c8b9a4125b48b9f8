//! Bounds the work that the commands of one log entry cause.
//!
//! The size of an entry does not bound it: each short append can copy a large value. Commands
//! run until the entry's budget is used up, and the last of them may be as large as a transaction.
//! After that, only small commands run, so that one collection cannot crowd out the others. The
//! router retries the rest.
//!
//! These rules decide the results of commands, so they are part of the log's format.

use std::collections::BTreeMap;

use api::CollectionId;
use api::action::{Action, LeaseOp, Maintenance};
use api::limits::KEY_BYTES_MAX;
use api::row::KeyRange;
use api::txn::TxnOp;
use disk::Fault;
use failpoints::bounds::or_tiny;

use super::batch::is_ordered;
use crate::rows::partition::PartitionReader;
use crate::rows::table::RowTable;

/// The budget of an entry.
pub(super) const WORK_MAX: u64 = 16 << 20;

/// What may follow it: in one collection, and in all of them.
const EXTRA_COLLECTION_WORK_MAX: u64 = 2 << 20;
const EXTRA_WORK_MAX: u64 = 16 << 20;

/// The budget of an entry that is not metered. It covers only collections with history.
const UNMETERED_WORK_MAX: u64 = 64 << 20;

/// The cost of handling rows of this total size, in bytes.
pub(super) fn work(rows: u64, bytes: u64) -> u64 {
    256 * rows + bytes
}

/// Decides which commands of one entry run.
pub(super) struct WorkBudget {
    /// The row table's work before the entry.
    before: u64,
    extra_left: u64,
    extra_left_by_collection: BTreeMap<CollectionId, u64>,
}

impl WorkBudget {
    pub(super) fn new(rows: &RowTable) -> Self {
        Self {
            before: rows.work,
            extra_left: or_tiny(EXTRA_WORK_MAX, 1 << 10),
            extra_left_by_collection: BTreeMap::new(),
        }
    }

    /// Whether the action may run in the reader's partition.
    pub(super) fn admit(
        &mut self,
        reader: PartitionReader<'_>,
        action: &Action,
    ) -> Result<bool, Fault> {
        let PartitionReader { rows, partition, .. } = reader;
        let budget = if rows.is_metered { or_tiny(WORK_MAX, 1 << 10) } else { UNMETERED_WORK_MAX };
        // A renewal is cheap, and must not wait.
        if rows.work - self.before < budget || matches!(action, Action::Lease(LeaseOp::Renew(_))) {
            return Ok(true);
        }
        if !rows.is_metered {
            return Ok(!is_ordered(action) && rows.summary.metadata(partition).is_none());
        }

        let collection = partition.collection;
        let left =
            self.extra_left_by_collection.entry(collection).or_insert(EXTRA_COLLECTION_WORK_MAX);
        let limit = self.extra_left.min(*left);
        // Estimating reads rows too, so a rejected command uses up its collection's share.
        let cost = estimate(reader, action, limit)?.min(limit);
        *left -= cost;
        self.extra_left -= cost;
        Ok(cost < limit)
    }
}

/// Returns the cost of the rows that the action may touch. Stops reading at `limit`.
fn estimate(reader: PartitionReader<'_>, action: &Action, limit: u64) -> Result<u64, Fault> {
    let ranges = match action {
        Action::Write { operation, .. } => vec![KeyRange::key(operation.key().clone())],
        Action::Maintain(Maintenance::ExpireKey(key)) => vec![KeyRange::key(key.clone())],
        Action::Txn(txn) => {
            let compared = txn.all_compares().map(|compare| &compare.range);
            let deleted = txn.all_ops().filter_map(|op| match op {
                TxnOp::Delete { range, .. } => Some(range),
                _ => None,
            });
            let wide = compared.chain(deleted).filter(|range| range.as_key().is_none());
            wide.cloned().chain(txn.single_keys().cloned().map(KeyRange::key)).collect()
        }
        Action::Lease(LeaseOp::Revoke(id) | LeaseOp::RevokeWithin { id, .. })
        | Action::Maintain(Maintenance::Elapse { lease: id, .. }) => {
            return Ok(reader.lease(*id)?.map_or(0, |lease| work(lease.rows, lease.bytes)));
        }
        // These are bounded by the entry's size, or by its budget for maintenance.
        Action::Lease(_) | Action::Compact(_) | Action::Maintain(_) | Action::Load(_) => Vec::new(),
    };

    let mut cost = pushed_work(action);
    // A write may name a key that is too long to store, or to look up.
    for range in ranges.iter().filter(|range| range.start.len() <= KEY_BYTES_MAX + 1) {
        let mut rows = reader.user_rows(range)?;
        while cost < limit
            && let Some((key, row)) = rows.next().transpose()?
        {
            cost += work(1, row.counted_bytes(key));
        }
    }
    Ok(cost)
}

/// The cost of the rows that the action pushes, whose keys are not part of the entry's size.
fn pushed_work(action: &Action) -> u64 {
    let Action::Txn(txn) = action else { return 0 };
    txn.all_pushes().map(|push| work(push.values.len() as u64, push.bytes() as u64)).sum()
}
