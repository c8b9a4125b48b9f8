//! Writes the revision of an ordered collection once per log entry, instead of once per command.
//!
//! Commands read it from the summary. The stored row is the one that the last of them would have
//! written, so replicas of all releases agree.

use std::mem;

use api::RowKind;
use api::encode::Encode;
use disk::Fault;

use super::RowTable;
use crate::format::key::{self, Partition};
use crate::format::row::Row;
use crate::format::system_rows::Metadata;
use crate::overlay::RwTxn;

impl RowTable {
    /// Changes or removes a partition's metadata. Its row gets this version.
    pub(crate) fn set_metadata(
        &mut self,
        txn: &mut RwTxn<'_>,
        partition: Partition,
        metadata: Option<Metadata>,
        version: u64,
    ) -> Result<(), Fault> {
        let old = self.summary.metadata(partition);
        let revised = metadata.filter(|new| {
            old.is_some_and(|old| *new == Metadata { revision: new.revision, ..old })
        });

        // While the shard is copied, each row must pass the recorder.
        if let Some(revised) = revised.filter(|_| self.recorder.is_none()) {
            self.summary.revise(partition, revised);
            self.unwritten_revisions.insert(partition, version);
            return Ok(());
        }
        self.unwritten_revisions.remove(&partition);
        self.write_metadata(txn, partition, metadata, version)
    }

    /// Ends the commands of an entry.
    pub(crate) fn write_revisions(&mut self, txn: &mut RwTxn<'_>) -> Result<(), Fault> {
        // The recorder belongs to the shard of the last command.
        self.recorder = None;
        for (partition, version) in mem::take(&mut self.unwritten_revisions) {
            self.write_metadata(txn, partition, self.summary.metadata(partition), version)?;
        }
        Ok(())
    }

    fn write_metadata(
        &mut self,
        txn: &mut RwTxn<'_>,
        partition: Partition,
        metadata: Option<Metadata>,
        version: u64,
    ) -> Result<(), Fault> {
        let id = partition.collection.with_kind(RowKind::Metadata);
        let row_key = key::row(partition.shard, id, b"");
        let value = metadata.as_ref().map(Encode::to_bytes);
        let new = value.as_deref().map(|value| Row::new(id, b"", version, value));

        let old = self.find(txn, &row_key)?;
        self.set(txn, &row_key, old.as_ref(), new)
    }
}
