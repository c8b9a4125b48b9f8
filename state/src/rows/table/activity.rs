//! Detects ordered collections that are small for the number of their writes.
//!
//! History makes the table large, but a collection's user rows stay together on a few pages. If a
//! transaction changes most of these anyway, buffering saves no page write. It only makes each
//! lookup search a memtable that grows with the history.

use std::collections::BTreeMap;
use std::mem;

use crate::format::counts::Counts;
use crate::format::key::Partition;

/// About what a row takes in a page, besides its key and value.
const ROW_OVERHEAD_BYTES: u64 = 64;

/// The number of changed user rows of each partition, in the open and in the previous transaction.
#[derive(Default)]
pub(super) struct Activity {
    current: BTreeMap<Partition, u64>,
    previous: BTreeMap<Partition, u64>,
    /// The file's page size, which is known once there is a previous transaction.
    page_bytes: u64,
}

impl Activity {
    /// Counts a change in a partition of this size. Returns whether the previous transaction had a
    /// change for each page that the partition's rows would fill.
    pub(super) fn push(&mut self, partition: Partition, size: Counts) -> bool {
        *self.current.entry(partition).or_default() += 1;
        let bytes = size.bytes + size.rows * ROW_OVERHEAD_BYTES;
        self.previous.get(&partition).is_some_and(|changes| changes * self.page_bytes >= bytes)
    }

    pub(super) fn end_transaction(&mut self, page_bytes: u32) {
        self.page_bytes = page_bytes.into();
        self.previous = mem::take(&mut self.current);
    }
}
