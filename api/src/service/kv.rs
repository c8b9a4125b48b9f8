//! The key-value role of a node: rows and collections.

use bytes::Bytes;

use super::{Call, Response, Write, Written};
use crate::id::{GroupId, ShardId};

/// Reads and writes rows, and manages collections.
pub trait Kv {
    /// Changes one row. A collection that does not exist counts as empty, and is created
    /// only if the operation writes a row.
    fn write(&self, call: Call, write: Write) -> impl Response<Written>;

    /// Reads one row by key.
    fn get(&self, call: Call, get: Get) -> impl Response<Found>;

    /// Reads one page of rows in order, over all shards of a collection. A collection that does
    /// not exist counts as empty.
    fn scan(&self, call: Call, scan: Scan) -> impl Response<Page>;

    /// Creates the collection unless it exists.
    fn create_collection(&self, call: Call, name: String) -> impl Response<Ack>;

    /// Drops the collection. Once this returns, no reader finds any of its rows.
    fn drop_collection(&self, call: Call, name: String) -> impl Response<Ack>;

    /// Returns the names of all collections, in byte order.
    fn list_collections(&self, call: Call) -> impl Response<Vec<String>>;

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
    /// How fresh the answer must be.
    pub consistency: Consistency,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// It sees every write that was acknowledged before it was asked.
    #[default]
    Linearizable,
    /// What this node has, however old.
    Stale,
}

/// A read of many rows, in order.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The collection's name.
    pub collection: String,
    /// Which rows, in which order.
    pub range: Range,
    /// Rows at most, in `1..=RANGE_ROWS_MAX`.
    pub limit: usize,
    /// Where the last page ended, as [`Page::cursor`] gave it.
    pub cursor: Option<String>,
    /// How fresh the answer must be.
    pub consistency: Consistency,
}

/// Which rows a scan reads, in which order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Range {
    /// By value, then key; `start` included, `end` excluded.
    Values(Bounds),
    /// By key; `start` included, `end` excluded.
    Keys(Bounds),
    /// Rows that hold exactly this value, by key.
    Value(Bytes),
}

impl Range {
    /// Whether it takes a value index to read them.
    #[must_use]
    pub fn is_by_value(&self) -> bool {
        match self {
            Self::Values(_) | Self::Value(_) => true,
            Self::Keys(_) => false,
        }
    }
}

/// From where to where.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The first that may be in it.
    pub start: Bytes,
    /// The first that is past it.
    pub end: Option<Bytes>,
    /// What all in it start with.
    pub prefix: Bytes,
}

/// A row as a read finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The user key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The row's version.
    pub version: u64,
}

/// The answer to a read of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The row, if there is one.
    pub row: Option<Row>,
    /// Where it was read. `None`: nowhere, because the collection does not exist.
    pub route: Option<Route>,
}

/// Rows in order, and where to go on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The rows.
    pub rows: Vec<Row>,
    /// Pass it back to read on; `None` after the last row.
    pub cursor: Option<String>,
}

/// The answer to a change of the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// It had run before; this is that answer again.
    pub replay: bool,
}

/// Where a request was served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The row's shard.
    pub shard: ShardId,
    /// The shard's group.
    pub group: GroupId,
    /// The name of the node that leads the group, as far as is known.
    pub leader: Option<String>,
}
