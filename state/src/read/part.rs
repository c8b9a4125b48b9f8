//! Collects exported data into one part of a move or a backup, within a byte budget.

use api::ShardSet;
use api::limits::PART_ITEMS_MAX;
use api::moves::{self, Part};
use bytes::Bytes;

use crate::format::row::Row;

/// A part being built, and its remaining byte budget.
pub(crate) struct PartBuilder {
    pub(crate) part: Part,
    pub(crate) shards: ShardSet,
    bytes_left: usize,
}

impl PartBuilder {
    pub(crate) fn new(part: Part, shards: ShardSet, bytes_max: usize) -> Self {
        Self { part, shards, bytes_left: bytes_max.max(1) }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes_left == 0 || self.part.rows.len() == PART_ITEMS_MAX
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    pub(crate) fn push(&mut self, row_key: &[u8], row: Option<Row<'_>>) {
        let (version, value) = row.map_or((0, &[][..]), |row| (row.version, row.value));
        let attributes = row.map(|row| row.attributes).unwrap_or_default();
        self.spend(row_key.len() + value.len());
        self.part.rows.push(moves::MovedRow {
            key: Bytes::copy_from_slice(row_key),
            version,
            value: Bytes::copy_from_slice(value),
            attributes,
        });
    }
}
