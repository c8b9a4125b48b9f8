//! Keeps a transaction that empties many pages from failing with `MDB_TXN_FULL`.
//!
//! LMDB holds at most 16,383 changed pages, and spills further ones to the file. But a page that a
//! transaction has changed and then emptied is *loose*: it stays in that list until the transaction
//! needs a new page. A large delete empties the pages of its indexes in random order, and can fill
//! the list with them. That entry would fail on every replica, and again after each restart.
//!
//! LMDB has no call that releases a loose page. It does use one for a value that needs an overflow
//! page, and a deleted overflow page is never loose.
//!
//! A checkpoint needs none of this: it deletes in key order, so each loose page is soon reused.

use crate::format::tables::Tables;
use crate::overlay::RwTxn;

/// The loose pages that may remain. The rest of the list is for the merge before the commit.
const LOOSE_PAGES_MAX: usize = 6 << 10;

/// The tables are measured once per this many changes, each of which frees only a few pages.
const CHECK_INTERVAL: usize = 256;

/// A key of the system table that is never committed.
const SCRATCH_KEY: &[u8] = b"scratch";

/// Bounds the loose pages of one transaction.
#[derive(Default)]
pub(super) struct LoosePages {
    changes: usize,
    /// The most pages that the trees have had, less the released ones. At most the difference to
    /// their current size is loose.
    peak_pages: usize,
}

impl LoosePages {
    /// Counts the change of a row, and releases loose pages if there may be too many.
    pub(super) fn limit(&mut self, tables: &Tables, txn: &mut RwTxn<'_>) -> heed::Result<()> {
        self.changes += 1;
        if !txn.is_direct() || !self.changes.is_multiple_of(CHECK_INTERVAL) {
            return Ok(());
        }
        let rows = tables.rows.stat(txn)?;
        let trees = [rows, tables.values.stat(txn)?, tables.meta.stat(txn)?];
        let pages: usize = trees.iter().map(|tree| tree.leaf_pages + tree.branch_pages).sum();
        self.peak_pages = self.peak_pages.max(pages);
        while self.peak_pages - pages > LOOSE_PAGES_MAX {
            let overflowing = vec![0; rows.page_size as usize * 3 / 4];
            tables.system.put(txn, SCRATCH_KEY, &overflowing)?;
            tables.system.delete(txn, SCRATCH_KEY)?;
            self.peak_pages -= 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::{CollectionId, ShardId};

    use super::*;
    use crate::format::key;
    use crate::format::row::Row;
    use crate::rows::table::RowTable;

    fn set(rows: &mut RowTable, txn: &mut RwTxn<'_>, number: u32, value: Option<&[u8]>) {
        let user_key = number.to_be_bytes();
        let row_key = key::row(ShardId(0), CollectionId(1), &user_key);
        let old = rows.find(txn, &row_key).unwrap();
        let new = value.map(|value| Row::new(CollectionId(1), &user_key, 1, value));
        rows.set(txn, &row_key, old.as_ref(), new).unwrap();
    }

    #[test]
    fn a_transaction_can_empty_more_changed_pages_than_lmdb_holds() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let memtable = tables.load(&environment).unwrap().memtable().clone();
        let mut txn = RwTxn::direct(&environment).unwrap().with_memtable(memtable);
        let mut rows = RowTable::load(&tables, &txn).unwrap();
        for uses_blobs in [false, true] {
            rows.is_metered = uses_blobs;
            // At most two of these rows share a page. An ascending run would get no blobs.
            for value in [Some(&[0; 1_500][..]), None] {
                (0..34_000).for_each(|number| set(&mut rows, &mut txn, number ^ 1, value));
            }
        }
        rows.write_back(&mut txn).unwrap();
        assert_eq!(tables.system.get(&txn, SCRATCH_KEY).unwrap(), None);
        txn.commit().unwrap();
        environment.check_pages().unwrap();
    }
}
