//! Divides a state's share of the node's memory budget.
//!
//! The limits decide when a transaction commits and where a row is stored. They never affect what
//! the rows are, so replicas with different budgets agree.

use crate::format::tables::Table;
use crate::overlay::RoTxn;

/// The share of a state that was not given one.
pub(crate) const MEMORY_BYTES_DEFAULT: usize = 128 << 20;

/// The highest limit on changed pages, whatever the budget. Larger checkpoints delay the log's
/// syncs, and smaller ones write the same pages more often.
///
/// It is below the size at which LMDB spills pages to the file, so only the last entry of a
/// transaction can fill LMDB's list of changed pages: see `loose`.
const DIRTY_BYTES_MAX: usize = 32 << 20;

/// The highest limit on the key index's journal. A count at an old revision scans all of it.
const JOURNAL_BYTES_MAX: usize = 4 << 20;

/// The memory of one record in each of the four caches, together, in maps that are half empty.
const CACHED_BYTES: usize = 1 << 10;

/// The memory limits of one state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The memory at which a layer is frozen: its own, that of the next layer, that of the previous
    /// one, which readers may still hold, and that of the pages that its checkpoint changes.
    pub(crate) dirty_bytes: usize,
    /// The memory of a layer at which the rest of a large entry goes directly to LMDB.
    pub(crate) layer_bytes: usize,
    /// The size of the memtable's map at which rows are merged early.
    pub(crate) memtable_bytes: usize,
    /// The size of the key index's journal.
    pub(crate) journal_bytes: usize,
    /// The part of the dedup index that is on the heap.
    pub(crate) dedup_bytes: usize,
    /// The most records that each cache keeps from one transaction to the next.
    pub(crate) cached_records: usize,
}

impl Limits {
    /// Divides `memory_bytes`. The remaining parts are for the nodes of the memtable's map that a
    /// checkpoint copies: one for each changed row, which is smaller than a quarter page.
    pub(crate) fn for_memory(memory_bytes: usize) -> Self {
        let part = memory_bytes / 16;
        Self {
            dirty_bytes: DIRTY_BYTES_MAX.min(6 * part),
            layer_bytes: DIRTY_BYTES_MAX.min(4 * part),
            memtable_bytes: 4 * part,
            journal_bytes: JOURNAL_BYTES_MAX.min(part / 2),
            dedup_bytes: 2 * part,
            cached_records: part / CACHED_BYTES,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self::for_memory(MEMORY_BYTES_DEFAULT)
    }
}

/// The changes of one table, from which the pages of their checkpoint are estimated.
#[derive(Default)]
pub(super) struct DirtyPages {
    /// The changes that may each touch a page of their own. Appends share their pages.
    pub(super) pages: usize,
    /// The other puts, which the memtable may buffer.
    pub(super) short_puts: usize,
    pub(super) written_bytes: usize,
}

impl DirtyPages {
    pub(super) fn bytes(&self, table: Table, txn: &RoTxn<'_>) -> heed::Result<usize> {
        let table_pages = table.stat(txn)?.leaf_pages;
        let pages = self.pages + txn.memtable().pages_of_puts(self.short_puts, table_pages);
        Ok(dirty_bytes(table, txn, pages)? + self.written_bytes)
    }
}

/// Estimates the size of the pages that this many changes of `table` touch. LMDB does not report
/// it, so each change counts as a page of its own, up to all of the table's pages.
pub(crate) fn dirty_bytes(table: Table, txn: &RoTxn<'_>, changes: usize) -> heed::Result<usize> {
    let stat = table.stat(txn)?;
    Ok(changes.min(stat.leaf_pages + stat.branch_pages) * stat.page_size as usize)
}

/// Estimates the branch pages that a change of this key shares with no other. Long keys make the
/// tree deep.
pub(crate) fn branch_pages(key: &[u8]) -> usize {
    const KEY_BYTES_PER_PAGE: usize = 256;
    key.len() / KEY_BYTES_PER_PAGE
}
