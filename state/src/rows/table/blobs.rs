//! Decides which rows are stored as [blobs](crate::format::blob), and writes them.
//!
//! Only a few rows of half a kilobyte or more share a leaf, so each would rewrite a random
//! page of a large table. A blob is appended instead, and the memtable buffers its short pointer.
//! The choice never affects what the rows are, so replicas may make different ones.

use api::RowKind;
use disk::Fault;
use disk::fault::OrFault;

use super::limits::{DirtyPages, branch_pages};
use super::{Old, RowTable, Target};
use crate::format::blob::{self, Pointer, Stored};
use crate::format::key::Partition;
use crate::format::row::Row;
use crate::format::tables::Tables;
use crate::overlay::RwTxn;
use crate::overlay::memtable::BUFFERED_BYTES_MAX;

/// The longest row that is never a blob. Several of these share a leaf.
pub(crate) const INLINE_BYTES_MAX: usize = 512;

/// A longer blob has pages to itself, and leaves part of the last one empty.
const SHARED_BYTES_MAX: usize = 2_000;

/// The longest blob. Next to the pages of a longer row, its leaf does not matter.
const BLOB_BYTES_MAX: usize = 32 << 10;

/// Changes blobs, and counts the changes of the open transaction.
#[derive(Default)]
pub(super) struct BlobWriter {
    pub(super) dirty: DirtyPages,
    /// The last blob that was appended, unless one was removed since. It saves a search.
    appended: Option<Pointer>,
}

impl BlobWriter {
    /// Overwrites the blob `old` or appends a new one, and returns its pointer.
    fn write(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        target: &Target<'_>,
        old: Option<Pointer>,
        row: &Row<'_>,
    ) -> heed::Result<Pointer> {
        let pointer = match old {
            Some(old) => old,
            None => {
                let last =
                    self.appended.map_or_else(|| blob::last(tables, txn), |last| Ok(Some(last)))?;
                *self.appended.insert(Pointer::after(last, target.collection, target.user_key))
            }
        };

        let bytes = row.stored_bytes();
        self.dirty.pages += usize::from(old.is_some() || bytes > SHARED_BYTES_MAX);
        self.dirty.written_bytes += bytes;
        tables.meta.put_reserved(txn, pointer.key(), bytes, |space| row.write_to(space))?;
        Ok(pointer)
    }

    pub(super) fn remove(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        pointer: Pointer,
    ) -> Result<(), Fault> {
        self.dirty.pages += 1;
        self.appended = None;
        let existed = tables.meta.delete(txn, pointer.key());
        assert!(existed.or_fault("delete blob", tables.path())?, "the blob was just read");
        Ok(())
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
        let is_appended = self.is_appended(target);
        let may_add_blob = self.format_allows_blobs() && !target.is_inline;
        let Self { tables, dirty, blobs, .. } = self;
        assert!(new.is_none_or(|row| row.version > 0), "versions start at 1");
        let old_blob = old.and_then(|old| old.blob);

        let wants_blob = old_blob.is_some() || may_add_blob;
        let stored = match new {
            Some(row) if wants_blob && fits_blob(row) => {
                let pointer = blobs.write(tables, txn, target, old_blob, row);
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

        let row_key = target.row_key;
        let is_short = stored.is_some_and(|stored| stored.bytes() <= BUFFERED_BYTES_MAX);
        let was_long =
            old_blob.is_none() && old.is_some_and(|old| old.stored_bytes > BUFFERED_BYTES_MAX);
        // A buffered row would leave the pages of a long predecessor in use until it is merged.
        let is_deleted = stored.is_none() || (was_long && is_short);

        if is_deleted || !is_appended {
            let may_be_buffered = is_short && !is_deleted;
            dirty.short_puts += usize::from(may_be_buffered);
            dirty.pages += usize::from(!may_be_buffered) + branch_pages(row_key);
        }
        if is_deleted {
            let existed = tables.rows.delete(txn, row_key).or_fault("delete row", tables.path())?;
            assert!(existed, "a row that is removed must exist");
        }

        let Some(stored) = stored else { return Ok(()) };
        dirty.written_bytes += row_key.len() + stored.bytes();
        // Write straight into the page, so that a value of several megabytes is copied only once.
        let written =
            tables.rows.put_reserved(txn, row_key, stored.bytes(), |space| stored.write_to(space));
        written.or_fault("write row", tables.path())
    }

    /// Whether every node can read blobs. They came with the cluster version that meters entries.
    fn format_allows_blobs(&self) -> bool {
        self.is_metered
    }

    /// Whether the row is in the change log of an ordered collection, which grows at one end.
    fn is_appended(&self, target: &Target<'_>) -> bool {
        let partition = Partition { shard: target.shard, collection: target.collection.base() };
        target.collection.kind() == Some(RowKind::Change)
            && self.summary.metadata(partition).is_some_and(|metadata| metadata.ordered)
    }
}

/// Whether a row may be a blob, or has pages to itself.
pub(crate) fn is_long(row: &Row<'_>) -> bool {
    row.stored_bytes() > INLINE_BYTES_MAX
}

fn fits_blob(row: &Row<'_>) -> bool {
    is_long(row) && row.stored_bytes() <= BLOB_BYTES_MAX
}
