//! Looks a user row up once, and keeps all that is needed to replace it.

use api::row::Attributes;
use disk::Fault;

use super::history::CHAINED_BYTES_MAX;
use crate::format::key::{self, Partition};
use crate::format::row::Row;
use crate::rows::partition::PartitionReader;
use crate::rows::table::{Located, Old};

/// A user key and its row, which is borrowed from the transaction.
pub(super) struct Lookup<'t> {
    row_key: Vec<u8>,
    found: Option<Located<'t>>,
}

/// A user row that was looked up, and may be changed once. Other rows may change before it.
pub(super) struct Slot {
    pub(super) row_key: Vec<u8>,
    pub(super) old: Option<Old>,
    /// The row's encoding for the history, unless it is long. It is empty if there is no row.
    pub(super) encoded: Option<Vec<u8>>,
}

impl<'t> PartitionReader<'t> {
    pub(super) fn look_up(self, key: &[u8]) -> Result<Lookup<'t>, Fault> {
        let Partition { shard, collection } = self.partition;
        let row_key = key::row(shard, collection, key);
        Ok(Lookup { found: self.rows.locate(self.txn, &row_key)?, row_key })
    }

    /// Copies what a change needs out of the transaction.
    pub(super) fn slot(self, Lookup { row_key, found }: Lookup<'_>) -> Result<Slot, Fault> {
        let Some(found) = found else {
            return Ok(Slot { row_key, old: None, encoded: Some(Vec::new()) });
        };

        let has_history = self.rows.summary.metadata(self.partition).is_some();
        let is_short = found.row.stored_bytes() <= CHAINED_BYTES_MAX;
        let encoded = (has_history && is_short).then(|| found.row.to_vec());

        let old = Some(self.rows.old(self.txn, &row_key, &found)?);
        Ok(Slot { row_key, old, encoded })
    }
}

impl<'t> Lookup<'t> {
    pub(super) fn key(&self) -> &[u8] {
        key::without_prefix(&self.row_key)
    }

    pub(super) fn row(&self) -> Option<Row<'t>> {
        self.found.map(|found| found.row)
    }
}

impl Slot {
    pub(super) fn key(&self) -> &[u8] {
        key::without_prefix(&self.row_key)
    }

    /// The version of the row that is there, or 0.
    pub(super) fn version(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.version)
    }

    /// The length of the key and value of the row that is there, or 0.
    pub(super) fn bytes(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.counted_bytes)
    }

    pub(super) fn attributes(&self) -> Attributes {
        self.old.as_ref().map(|old| old.attributes).unwrap_or_default()
    }
}
