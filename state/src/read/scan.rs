//! Scans the rows of a collection in order, across many shards.
//!
//! Each shard has its own sorted range of the table, so a scan merges them with a heap that holds
//! the next class of each shard. A scan by key reads `rows`, where each row is its own class. A
//! scan by value reads the index `values`, where rows that differ only after a truncation point
//! form one class (see `data::index`). The scan reads the rows of the smallest class from all
//! shards, sorts them, appends them to the page, and continues with the next class.
//!
//! A result is consistent as of the view. It lists the shards that it covers with their epochs, so
//! that a coordinator can check that every shard was covered exactly once.
//!
//! # Invariants
//!
//! * K5: rows are in strictly ascending order, all come after the resume position, and no row
//!   between two of them is missing.
//!
//! # Limits
//!
//! A page ends at its row limit or at `RANGE_BYTES_MAX` of keys and values, but has at least one
//! row. The rows of a class are sorted as references into the transaction's pages, and only as many
//! are held as fit the page.
//!
//! With a delimiter, every shard moves past a common prefix after its first row. Those moves and
//! omitted values do not fill a page, so a page also ends after `WORK_BYTES_MAX` of them.

mod merge;
mod page;

use api::listing::Projection;
use api::service::{self, Range};
use api::{CollectionId, Epoch, ShardId, ShardSet};
use bytes::Bytes;
use disk::Fault;

use self::merge::Merge;
use self::page::{Candidate, Page, Sorting};
use super::ReadError;
use super::view::View;
use crate::format::index;
use crate::format::key::{self, Partition};

/// The most work for one page, in bytes read.
const WORK_BYTES_MAX: usize = 64 << 20;

/// What a seek counts towards [`WORK_BYTES_MAX`].
const SEEK_BYTES: usize = 1 << 10;

/// The parameters of a scan.
#[derive(Clone, Debug)]
pub struct ScanRequest<'r> {
    /// The collection to scan.
    pub collection: CollectionId,
    /// The range of keys or values to scan, which also determines the order.
    pub range: &'r Range,
    /// What to return of the rows. It must be the default unless the range is by key.
    pub projection: &'r Projection,
    /// The last row of the previous page. The scan resumes after it.
    pub after: Option<&'r Position>,
    /// The most rows to return. A limit of 0 is treated as 1.
    pub limit: usize,
    /// The shards to scan, or `None` for all that the group serves. Shards that the group does not
    /// serve are skipped, and are missing from [`ScanPart::served`].
    pub shards: Option<&'r [ShardId]>,
}

/// The position of a row in the order of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The row's value if the scan is by value, else empty.
    pub value: Bytes,
    /// The row's key.
    pub key: Bytes,
}

/// One group's share of the result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPart {
    /// The rows, in order.
    pub rows: Vec<service::Row>,
    /// The shards that were read, in order, each with its owner's epoch.
    pub served: Vec<(ShardId, Epoch)>,
    /// Whether more rows may follow the last one. If `false`, there are certainly none.
    pub more: bool,
}

impl Position {
    /// Returns the position of a row in a scan of `range`.
    pub fn for_row(range: &Range, row: &service::Row) -> Self {
        let value = match range {
            Range::Values(_) => row.value.clone(),
            Range::Keys(_) | Range::Value(_) => Bytes::new(),
        };
        Self { value, key: row.key.clone() }
    }
}

impl View {
    /// Reads one page of rows in order, across the shards that the group serves.
    pub fn scan(&self, request: &ScanRequest<'_>) -> Result<Result<ScanPart, ReadError>, Fault> {
        if self.fence(request.collection)?.is_some() {
            return Ok(Err(ReadError::Dropping));
        }
        let summary = self.summary();
        let wanted = request.shards.map_or(ShardSet::ALL, |list| list.iter().copied().collect());
        let shards = wanted & summary.served();
        let is_loading =
            |shard| summary.is_loading(Partition { shard, collection: request.collection });
        if (shards & summary.recorded_in(request.collection)).iter().any(is_loading) {
            return Ok(Err(ReadError::Loading));
        }
        let span = Span::new(request);
        if span.by_value && !self.is_indexed(request.collection)? {
            return Ok(Err(ReadError::Unindexed));
        }
        let mut merge = Merge::open(self, request.collection, &span, shards)?;
        let mut page = Page::new(request.limit);
        let mut work = 0;
        while let Some(class) = merge.next_class() {
            if page.is_full() || (work >= WORK_BYTES_MAX && !page.rows.is_empty()) {
                page.more = true;
                break;
            }
            let mut sorting = Sorting::new(&page);
            let mut common_prefix = None;
            merge.read_class(class, |row| {
                if span.holds(&row) {
                    work += row.bytes();
                    common_prefix = request.projection.common_prefix(row.key);
                    let has_value = request.projection.has_value(row.key);
                    sorting.add(if has_value { row } else { Candidate { value: &[], ..row } });
                }
            })?;
            page.append(sorting, &|shard| self.shard_now_ms(shard));
            if let Some(prefix) = common_prefix {
                work += SEEK_BYTES * merge.skip(prefix)?;
            }
        }

        merge.verify_next_keys()?;
        let served = summary.occupancy.epochs(shards);
        Ok(Ok(ScanPart { rows: page.rows, served, more: page.more }))
    }
}

/// The bounds of a scan: exact for rows, and conservative for classes.
struct Span<'r> {
    by_value: bool,
    /// The inclusive start and exclusive end of the classes that may hold matching rows.
    classes: (Vec<u8>, Option<Vec<u8>>),
    /// The inclusive start and exclusive end of the matching values or keys.
    edges: (Bytes, Option<Bytes>),
    prefix: &'r [u8],
    /// The only matching value, in a scan for one value.
    exactly: Option<&'r Bytes>,
    after: Option<&'r Position>,
}

impl<'r> Span<'r> {
    fn new(request: &ScanRequest<'r>) -> Self {
        let mut span = match request.range {
            Range::Keys(bounds) => {
                let start = bounds.start.clone().max(bounds.prefix.clone());
                let end = earliest(&bounds.end, &bounds.prefix);
                let classes = (start.to_vec(), end.as_deref().map(<[u8]>::to_vec));
                let edges = (start, end);
                Self { by_value: false, classes, edges, ..Self::all(&bounds.prefix) }
            }
            Range::Values(bounds) => {
                let start = bounds.start.clone().max(bounds.prefix.clone());
                let end = earliest(&bounds.end, &bounds.prefix);
                let upper = end.as_ref().map(|end| index::upper_edge(end));
                let classes = (index::lower_edge(&start), upper);
                let edges = (start, end);
                Self { classes, edges, ..Self::all(&bounds.prefix) }
            }
            Range::Value(value) => {
                let class = index::value_class(value);
                let past = key::past_prefix(&class);
                Self { classes: (class, past), exactly: Some(value), ..Self::all(&[]) }
            }
        };

        span.resume(request.after);
        span
    }

    fn all(prefix: &'r [u8]) -> Self {
        Self {
            by_value: true,
            classes: (Vec::new(), None),
            edges: (Bytes::new(), None),
            prefix,
            exactly: None,
            after: None,
        }
    }

    /// Skips the classes before that of `after`. Its own class may have more rows after it.
    fn resume(&mut self, after: Option<&'r Position>) {
        self.after = after;
        let Some(position) = after else { return };
        let class = match (self.by_value, self.exactly) {
            (false, _) => position.key.to_vec(),
            (true, Some(value)) => index::class(value, &position.key),
            (true, None) => index::class(&position.value, &position.key),
        };
        if class > self.classes.0 {
            self.classes.0 = class;
        }
    }

    /// Whether this row is within the exact bounds.
    fn holds(&self, row: &Candidate<'_>) -> bool {
        let ordered_by = if self.by_value { row.value } else { row.key };
        let inside = match self.exactly {
            Some(value) => value == row.value,
            None => {
                let (start, end) = &self.edges;
                ordered_by >= &start[..]
                    && end.as_ref().is_none_or(|end| ordered_by < &end[..])
                    && ordered_by.starts_with(self.prefix)
            }
        };
        let behind = |after: &Position| (row.order, row.key) > (&after.value[..], &after.key[..]);
        inside && self.after.is_none_or(behind)
    }

    /// Returns the primary sort key of a row with this value. Ties are ordered by the row's key.
    fn order<'t>(&self, value: &'t [u8]) -> &'t [u8] {
        if self.by_value && self.exactly.is_none() { value } else { &[] }
    }
}

/// Returns the exclusive end of a scan: the lower of `end` and the end of the range of `prefix`.
fn earliest(end: &Option<Bytes>, prefix: &[u8]) -> Option<Bytes> {
    let past = key::past_prefix(prefix).map(Bytes::from);
    end.clone().into_iter().chain(past).min()
}
