//! Decides which rows are stored as [blobs](crate::format::blob), and writes them.
//!
//! Only two or three rows of a kilobyte or more share a leaf, so each would rewrite a random
//! page of a large table. A blob is appended instead, and the memtable buffers its short pointer.
//! The choice never affects what the rows are, so replicas may make different ones.

use disk::Fault;
use disk::fault::OrFault;

use super::{Old, RowTable, Target, limits};
use crate::format::blob::{Pointer, Stored};
use crate::format::row::Row;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};
use crate::rows::memtable;

/// The longest blob. Next to the pages of a longer row, its leaf does not matter.
const BLOB_BYTES_MAX: usize = 32 << 10;

/// Changes blobs, and counts the changes of the open transaction.
#[derive(Default)]
pub(super) struct BlobWriter {
    changes: usize,
    written_bytes: usize,
    /// The last blob that was appended, unless one was removed since. It saves a search.
    appended: Option<Pointer>,
}

impl BlobWriter {
    /// Overwrites the blob `old` or appends a new one, and returns its pointer.
    fn write(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        old: Option<Pointer>,
        row: &Row<'_>,
    ) -> heed::Result<Pointer> {
        let pointer = match (old, self.appended) {
            (Some(old), _) => old,
            (None, Some(last)) => *self.appended.insert(last.successor()),
            (None, None) => *self.appended.insert(Pointer::next(tables, txn)?),
        };

        let bytes = row.stored_bytes();
        self.changes += 1;
        self.written_bytes += bytes;
        tables.meta.put_reserved(txn, pointer.key(), bytes, |space| row.write_to(space))?;
        Ok(pointer)
    }

    pub(super) fn remove(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        pointer: Pointer,
    ) -> Result<(), Fault> {
        self.changes += 1;
        self.appended = None;
        let existed = tables.meta.delete(txn, pointer.key());
        assert!(existed.or_fault("delete blob", tables.path())?, "the blob was just read");
        Ok(())
    }

    /// Estimates the pages that the open transaction has changed, in bytes.
    pub(super) fn dirty_bytes(&self, tables: &Tables, txn: &RoTxn<'_>) -> heed::Result<usize> {
        Ok(limits::dirty_bytes(tables.meta, txn, self.changes)? + self.written_bytes)
    }
}

impl RowTable {
    /// Writes or removes the bytes of a row, under its key or in a blob (K9).
    pub(super) fn store(
        &mut self,
        txn: &mut RwTxn<'_>,
        target: &Target<'_>,
        old: Option<&Old>,
        new: Option<&Row<'_>>,
    ) -> Result<(), Fault> {
        let Self { tables, memtable, blobs, is_metered, .. } = self;
        assert!(new.is_none_or(|row| row.version > 0), "versions start at 1");
        let place = old.map(|old| old.location.place);
        let old_blob = old.and_then(|old| old.location.blob);

        // A metered entry shows that the cluster has no release left that cannot read blobs.
        let wants_blob = old_blob.is_some() || (*is_metered && !target.shares_page);
        let stored = match new {
            Some(row) if wants_blob && fits_blob(row) => {
                let pointer = blobs.write(tables, txn, old_blob, row);
                let pointer = pointer.or_fault("write blob", tables.path())?;
                if old_blob.is_some() {
                    return Ok(());
                }
                Some(Stored::Pointer(pointer))
            }
            row => row.map(Stored::Row),
        };

        if let Some(pointer) = old_blob {
            blobs.remove(tables, txn, pointer)?;
        }
        let Some(stored) = stored else {
            let place = place.expect("a row that is removed must exist");
            return memtable.remove(tables, txn, target.row_key, place);
        };

        // A long row is replaced directly, which frees its pages at once.
        let frees_pages = old_blob.is_none() && old.is_some_and(|old| old.is_long);
        let directly = target.shares_page || frees_pages;
        memtable.write(tables, txn, (target.row_key, stored), place, directly)
    }
}

fn fits_blob(row: &Row<'_>) -> bool {
    memtable::is_long(row) && row.stored_bytes() <= BLOB_BYTES_MAX
}
