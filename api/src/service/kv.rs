//! The key-value role of a node: reads and writes of rows.

use bytes::Bytes;

use super::{Call, Response, Transacted, Transaction, Write, Written};
use crate::id::{GroupId, ShardId};
use crate::listing::Projection;
use crate::row::{KeyRange, Row};

/// Reads and writes rows.
pub trait Kv {
    /// Changes one row. A collection that does not exist counts as empty, and is created
    /// only if the operation writes a row.
    fn write(&self, call: Call, write: Write) -> impl Response<Written>;

    /// Reads one row by key.
    fn get(&self, call: Call, get: Get) -> impl Response<Found>;

    /// Reads one page of rows in order, over all shards of a collection. A collection that does
    /// not exist counts as empty.
    fn scan(&self, call: Call, scan: Scan) -> impl Response<Page>;

    /// Counts the rows in a range of keys. A collection that does not exist counts as empty.
    fn count(&self, call: Call, count: Count) -> impl Response<Counted>;

    /// Runs a transaction in an ordered collection. One that may write creates a missing collection
    /// as ordered.
    fn txn(&self, call: Call, transaction: Transaction) -> impl Response<Transacted>;

    /// Returns whether the cluster has a data group, as far as this node knows.
    fn has_groups(&self) -> bool;
}

/// A read of one row.
#[derive(Clone, Debug)]
pub struct Get {
    /// The collection's name.
    pub collection: String,
    /// The user key.
    pub key: Bytes,
    /// A past revision of an ordered collection to read at, instead of the current state.
    pub revision: Option<u64>,
    /// How fresh the result must be.
    pub consistency: Consistency,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the read started.
    #[default]
    Linearizable,
    /// The read is served from a replica's current state, which may be arbitrarily old.
    Stale,
}

/// A read of many rows, in order.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The collection's name.
    pub collection: String,
    /// The rows to read, and their order.
    pub range: Range,
    /// What to return of the rows. It must be the default unless the range is by key.
    pub projection: Projection,
    /// The maximum number of rows, in `1..=RANGE_ROWS_MAX`.
    pub limit: usize,
    /// The [`Page::cursor`] of the previous page, or `None` for the first page.
    pub cursor: Option<String>,
    /// A past revision of an ordered collection to read at, instead of the current state.
    pub revision: Option<u64>,
    /// How fresh the result must be.
    pub consistency: Consistency,
}

/// The rows that a scan reads, and their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Range {
    /// The rows whose values are within the bounds, ordered by value and then by key.
    Values(Bounds),
    /// The rows whose keys are within the bounds, ordered by key.
    Keys(Bounds),
    /// The rows that hold exactly this value, ordered by key.
    Value(Bytes),
}

impl Range {
    /// Returns whether the scan needs the collection's value index.
    pub fn is_by_value(&self) -> bool {
        match self {
            Self::Values(_) | Self::Value(_) => true,
            Self::Keys(_) => false,
        }
    }
}

/// The bounds of a scan over keys or values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The inclusive lower bound.
    pub start: Bytes,
    /// The exclusive upper bound, if there is one.
    pub end: Option<Bytes>,
    /// A prefix that every key or value in the range must have.
    pub prefix: Bytes,
}

impl From<&Bounds> for KeyRange {
    fn from(bounds: &Bounds) -> Self {
        let Bounds { start, end, prefix } = bounds.clone();
        Self { start, end }.intersect(Self::prefix(prefix))
    }
}

/// The response to a read of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The row, if there is one.
    pub row: Option<Row>,
    /// Where the row was read, or `None` if the collection does not exist.
    pub route: Option<Route>,
}

/// One page of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The rows, in the order of the scan.
    pub rows: Vec<Row>,
    /// The cursor that requests the next page, or `None` after the last row.
    pub cursor: Option<String>,
    /// The revision that all pages are read at, for a scan by key of an ordered collection.
    pub revision: Option<u64>,
}

impl Page {
    /// Removes the rows that stand for common prefixes, and returns those prefixes in order.
    pub fn take_prefixes(&mut self, projection: &Projection) -> Vec<Bytes> {
        let mut prefixes = Vec::new();
        self.rows.retain(|Row { key, .. }| {
            let prefix = projection.common_prefix(key);
            prefixes.extend(prefix.map(|prefix| key.slice(..prefix.len())));
            prefix.is_none()
        });
        prefixes
    }
}

/// A count of rows.
#[derive(Clone, Debug)]
pub struct Count {
    /// The collection's name.
    pub collection: String,
    /// The keys to count.
    pub range: KeyRange,
    /// A past revision of an ordered collection to count at, instead of the current state.
    pub revision: Option<u64>,
    /// How fresh the result must be.
    pub consistency: Consistency,
}

/// The response to a count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The number of rows.
    pub rows: u64,
    /// The revision that was counted, in an ordered collection.
    pub revision: Option<u64>,
}

/// The response to a change that has no result of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
}

/// Where a request was served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The row's shard.
    pub shard: ShardId,
    /// The group that owns the shard.
    pub group: GroupId,
    /// The name of the group's leader, if this node knows it.
    pub leader: Option<String>,
}
