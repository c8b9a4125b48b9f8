//! Fills the page of a scan with rows, class by class, within its limits.

use std::collections::BinaryHeap;

use api::limits::RANGE_BYTES_MAX;
use api::row::Attributes;
use api::{ShardId, service};

use crate::format::row::Row;

/// A row that may be included in the page. Candidates sort in scan order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate<'t> {
    /// Empty if the scan is not by value.
    pub(super) order: &'t [u8],
    pub(super) key: &'t [u8],
    pub(super) value: &'t [u8],
    pub(super) version: u64,
    pub(super) attributes: Attributes,
    pub(super) shard: ShardId,
}

impl Candidate<'_> {
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// Collects the smallest rows of one class, as many as fit the page.
pub(super) struct Sorting<'t> {
    /// A max-heap, so that the largest row is evicted first.
    heap: BinaryHeap<Candidate<'t>>,
    bytes: usize,
    rows_left: usize,
    bytes_left: usize,
    /// Whether any row was dropped because it does not fit the page.
    dropped: bool,
}

impl<'t> Sorting<'t> {
    pub(super) fn new(page: &Page<'_>) -> Self {
        Self {
            heap: BinaryHeap::new(),
            bytes: 0,
            rows_left: page.limit - page.rows.len(),
            bytes_left: RANGE_BYTES_MAX.saturating_sub(page.bytes),
            dropped: false,
        }
    }

    pub(super) fn add(&mut self, candidate: Candidate<'t>) {
        self.bytes += candidate.bytes();
        self.heap.push(candidate);
        // Drop the largest row if the smaller ones already fill the page.
        while let Some(largest) = self.heap.peek() {
            let before = self.bytes - largest.bytes();
            let fits = self.heap.len() <= self.rows_left && before < self.bytes_left.max(1);
            if fits || self.heap.len() == 1 {
                break;
            }
            self.bytes = before;
            self.heap.pop();
            self.dropped = true;
        }
    }
}

/// The page being built.
pub(super) struct Page<'t> {
    pub(super) rows: Vec<service::Row>,
    last: Option<Candidate<'t>>,
    bytes: usize,
    limit: usize,
    /// Whether a row did not fit. No later row may then be added.
    pub(super) more: bool,
}

impl<'t> Page<'t> {
    pub(super) fn new(limit: usize) -> Self {
        let limit = limit.max(1);
        Self { rows: Vec::new(), last: None, bytes: 0, limit, more: false }
    }

    pub(super) fn is_full(&self) -> bool {
        self.more || self.rows.len() >= self.limit
    }

    /// Appends the rows of the next class, until one does not fit.
    pub(super) fn append(&mut self, sorting: Sorting<'t>, now_ms: &dyn Fn(ShardId) -> u64) {
        let dropped = sorting.dropped;
        for row in sorting.heap.into_sorted_vec() {
            let bytes = self.bytes + row.bytes();
            let fits = self.rows.len() < self.limit && bytes <= RANGE_BYTES_MAX;
            if self.more || !(fits || self.rows.is_empty()) {
                self.more = true;
                return;
            }

            // This is only a debug assertion. A key that a router sent to two shards would appear
            // twice, which is wrong, but no reason to fail a read.
            let ascends = |last: Candidate<'_>| (last.order, last.key) < (row.order, row.key);
            debug_assert!(self.last.is_none_or(ascends), "K5: rows out of order");
            self.last = Some(row);
            self.bytes = bytes;
            let Candidate { key, value, version, attributes, shard, .. } = row;
            let row = Row { version, check: 0, attributes, value };
            self.rows.push(row.to_api(key, &|| now_ms(shard)));
        }

        if dropped {
            self.more = true;
        }
    }
}
