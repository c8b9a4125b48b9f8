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
//! With a delimiter, every shard seeks past a common prefix after its first row. Seeks and omitted
//! values do not fill a page, so a page also ends after `WORK_BYTES_MAX` of them.

mod page;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Bound;

use api::listing::Projection;
use api::service::{self, Range};
use api::{CollectionId, Epoch, ShardId};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use self::page::{Candidate, Page, Sorting};
use super::ReadError;
use super::view::View;
use crate::format::counts::Counts;
use crate::format::index;
use crate::format::key::{self, PREFIX_BYTES, Partition};
use crate::format::row::{self, Row};
use crate::overlay::{Pair, require};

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
        let wanted: Option<BTreeSet<_>> = request.shards.map(|list| list.iter().collect());
        let mut served = self.owned_shards()?;
        served.retain(|(shard, _)| wanted.as_ref().is_none_or(|wanted| wanted.contains(shard)));
        let is_loading = |shard| {
            self.rows.summary.is_loading(Partition { shard, collection: request.collection })
        };
        if served.iter().any(|(shard, _)| is_loading(*shard)) {
            return Ok(Err(ReadError::Loading));
        }
        let span = Span::new(request);
        if span.by_value && !self.is_indexed(request.collection)? {
            return Ok(Err(ReadError::Unindexed));
        }
        let mut merge = Merge::open(self, request, &span, &served)?;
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

/// Merges the sorted ranges of many shards, class by class.
struct Merge<'v, 's> {
    view: &'v View,
    span: &'s Span<'s>,
    collection: CollectionId,
    cursors: Vec<Cursor<'v>>,
    /// The next class of every cursor that has one.
    heap: BinaryHeap<Reverse<(&'v [u8], usize)>>,
}

/// Keys and values of `rows` or `values`, in order.
type TableEntries<'v> = Box<dyn Iterator<Item = heed::Result<Pair<'v>>> + 'v>;

/// One shard's range and its next entry.
struct Cursor<'v> {
    shard: ShardId,
    entries: TableEntries<'v>,
    next: Option<ScanEntry<'v>>,
    /// The key and value of `next` in the table.
    next_pair: Option<Pair<'v>>,
}

/// The parts of an entry of `rows` or `values` that the merge needs.
#[derive(Clone, Copy)]
struct ScanEntry<'v> {
    class: &'v [u8],
    user_key: &'v [u8],
    /// The encoded row, if the entry is from `rows`.
    stored: Option<&'v [u8]>,
}

impl<'v, 's> Merge<'v, 's> {
    fn open(
        view: &'v View,
        request: &ScanRequest<'_>,
        span: &'s Span<'s>,
        shards: &[(ShardId, Epoch)],
    ) -> Result<Self, Fault> {
        let collection = request.collection;
        let heap = BinaryHeap::new();
        let mut merge = Self { view, span, collection, cursors: Vec::new(), heap };
        let empty = matches!(&span.classes, (first, Some(past)) if first >= past);
        for (shard, _) in shards.iter().filter(|_| !empty) {
            if view.shard_counts(*shard, collection)? != Counts::default() {
                merge.add(*shard)?;
            }
        }
        Ok(merge)
    }

    fn add(&mut self, shard: ShardId) -> Result<(), Fault> {
        let entries = self.entries(shard, &self.span.classes.0)?;
        self.cursors.push(Cursor { shard, entries, next: None, next_pair: None });
        self.advance(self.cursors.len() - 1)
    }

    /// Moves all cursors past the keys with `prefix`, which none of them may be before. Returns how
    /// many had to seek.
    fn skip(&mut self, prefix: &[u8]) -> Result<usize, Fault> {
        let end = self.span.classes.1.as_ref();
        let first = key::past_prefix(prefix).filter(|first| end.is_none_or(|end| first < end));
        let Some(first) = first else {
            self.heap.clear();
            return Ok(0);
        };
        let mut seeks = 0;
        while self.next_class().is_some_and(|class| class.starts_with(prefix)) {
            let Some(Reverse((_, number))) = self.heap.pop() else { break };
            let shard = self.cursor(number).shard;
            self.cursor(number).entries = self.entries(shard, &first)?;
            self.advance(number)?;
            seeks += 1;
        }
        Ok(seeks)
    }

    fn cursor(&mut self, number: usize) -> &mut Cursor<'v> {
        self.cursors.get_mut(number).expect("the heap holds valid cursor indexes")
    }

    /// Opens a shard's range, from the class `first` to the end of the span.
    fn entries(&self, shard: ShardId, first: &[u8]) -> Result<TableEntries<'v>, Fault> {
        let prefix = key::prefix(shard, self.collection);
        let first = [&prefix, first].concat();
        let past = match &self.span.classes.1 {
            Some(past) => Some([&prefix, &past[..]].concat()),
            None => key::past_prefix(&prefix),
        };
        let past = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(&first[..]), past);
        let View { txn, tables, rows, .. } = self.view;
        Ok(if self.span.by_value {
            Box::new(rows.index_range(txn, &bounds).or_fault("open scan", tables.path())?)
        } else {
            Box::new(self.view.range(&bounds)?)
        })
    }

    /// Fails if damage has moved the next key of a shard out of the page (K10).
    fn verify_next_keys(&self) -> Result<(), Fault> {
        let View { txn, rows, .. } = self.view;
        let unfinished =
            self.heap.iter().filter_map(|Reverse((_, number))| self.cursors.get(*number));
        for (key, value) in unfinished.filter_map(|cursor| cursor.next_pair) {
            let is_intact = if self.span.by_value {
                rows.is_entry_intact(txn, key, value)
            } else {
                rows.is_key_intact(txn, key, value)
            };
            require(is_intact, key).or_fault("scan rows", self.view.path())?;
        }
        Ok(())
    }

    /// Returns the smallest remaining class, if any.
    fn next_class(&self) -> Option<&'v [u8]> {
        self.heap.peek().map(|Reverse((class, _))| *class)
    }

    /// Reads all rows of `class`, which must be the next class.
    fn read_class(
        &mut self,
        class: &'v [u8],
        mut found: impl FnMut(Candidate<'v>),
    ) -> Result<(), Fault> {
        while self.next_class() == Some(class) {
            let Some(Reverse((_, number))) = self.heap.pop() else { break };
            let cursor = self.cursors.get(number).expect("the heap holds valid cursor indexes");
            let entry = cursor.next.expect("a cursor in the heap has an entry");
            let row = self.candidate(cursor.shard, &entry)?;
            if self
                .view
                .interrupt
                .as_ref()
                .is_some_and(|interrupt| !interrupt.allows_row(row.bytes()))
            {
                self.heap.clear();
                break;
            }
            found(row);
            self.advance(number)?;
        }
        Ok(())
    }

    /// Advances a cursor, and pushes its next class onto the heap.
    fn advance(&mut self, number: usize) -> Result<(), Fault> {
        let path = self.view.path();
        let cursor = self.cursors.get_mut(number).expect("the heap holds valid cursor indexes");
        let found = cursor.entries.next().transpose().or_fault("scan rows", path)?;
        cursor.next_pair = found;

        cursor.next = match found {
            None => None,
            Some((stored_key, stored_value)) => {
                let entry = if self.span.by_value {
                    index::parse(stored_key, stored_value).map(|parsed| ScanEntry {
                        class: parsed.class,
                        user_key: parsed.user_key,
                        stored: None,
                    })
                } else {
                    stored_key.get(PREFIX_BYTES..).map(|user_key| ScanEntry {
                        class: user_key,
                        user_key,
                        stored: Some(stored_value),
                    })
                };
                let unknown = || row::broken(stored_key, "malformed table entry", path);
                Some(entry.ok_or_else(unknown)?)
            }
        };

        if let Some(entry) = cursor.next {
            self.heap.push(Reverse((entry.class, number)));
        }
        Ok(())
    }

    fn candidate(&self, shard: ShardId, entry: &ScanEntry<'v>) -> Result<Candidate<'v>, Fault> {
        let View { rows, txn, .. } = self.view;
        let path = self.view.path();
        let row_key = || key::row(shard, self.collection, entry.user_key);
        let row: Row<'v> = match entry.stored {
            Some(stored) => Row::open(self.collection, entry.user_key, stored)
                .map_err(|what| row::broken(&row_key(), what, path))?,
            None => rows
                .get(txn, &row_key())?
                .ok_or_else(|| row::broken(&row_key(), "K4: indexed row is missing", path))?,
        };
        if entry.stored.is_none() && index::class(row.value, entry.user_key) != entry.class {
            return Err(row::broken(&row_key(), "K4: indexed under another value", path));
        }

        Ok(Candidate {
            order: self.span.order(row.value),
            key: entry.user_key,
            value: row.value,
            version: row.version,
            attributes: row.attributes,
            shard,
        })
    }
}
