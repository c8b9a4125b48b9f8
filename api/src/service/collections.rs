//! The role of a node that manages collections and their settings.

use bytes::Bytes;
use futures::stream::BoxStream;

use super::{Ack, Call, RequestError, Response};
use crate::GroupId;
use crate::collection::{History, Layout, Settings};
use crate::load::Load;
use crate::query::Stats;
use crate::quota::QuotaUsage;

/// Creates, inspects and drops collections.
pub trait Collections {
    /// Creates the collection unless it exists. With `settings`, an existing collection must have
    /// their layout, and keeps its own history setting. Without them, a new one is hashed unless
    /// etcd's API serves it.
    fn create_collection(
        &self,
        call: Call,
        name: String,
        settings: Option<Settings>,
    ) -> impl Response<Created>;

    /// Drops the collection. Once this returns, no reader finds any of its rows.
    fn drop_collection(&self, call: Call, name: String) -> impl Response<Ack>;

    /// Returns the names and layouts of all collections, in byte order.
    fn list_collections(&self, call: Call) -> impl Response<Vec<(String, Layout)>>;

    /// Returns the settings of all collections that are not being dropped, in byte order.
    fn list_settings(&self, call: Call) -> impl Response<Vec<Configured>>;

    /// Returns a collection's settings, without asking any data group.
    fn collection_settings(&self, call: Call, name: String) -> impl Response<Settings>;

    /// Returns a collection's settings and size.
    fn describe_collection(&self, call: Call, name: String) -> impl Response<Description>;

    /// Changes how much history a collection keeps.
    fn set_history(&self, call: Call, name: String, history: History) -> impl Response<Ack>;

    /// Returns a collection's quota in bytes, or `None` if it has none or does not exist.
    fn quota(&self, call: Call, name: String) -> impl Response<Option<u64>>;

    /// Sets a collection's quota, or removes it.
    fn set_quota(&self, call: Call, name: String, bytes: Option<u64>) -> impl Response<Ack>;

    /// Rejects reads and watches below `revision` from now on. The history before it is trimmed in
    /// the background. A revision at or below the last compaction is an error.
    fn compact(&self, call: Call, name: String, revision: u64) -> impl Response<Revised>;

    /// Does one step of a bulk load, which must have passed [`Load::check`].
    fn load(&self, call: Call, name: String, step: Load) -> impl Response<Loaded>;

    /// Starts to encode an ordered collection in etcd's file format, as of one instant during the
    /// call. The timeout does not apply to reading the result, and dropping that stops the work.
    fn etcd_snapshot(&self, call: Call, name: String) -> impl Response<EtcdSnapshot>;
}

/// The rows and leases of an ordered collection, as a file that etcd can restore.
pub struct EtcdSnapshot<E = RequestError> {
    /// The collection's revision.
    pub revision: u64,
    /// The length of the file.
    pub file_bytes: u64,
    /// The file in small pieces, and then its SHA-256 as one more.
    pub blobs: BoxStream<'static, Result<Bytes, E>>,
}

/// The response to a change of an ordered collection that has no result of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revised {
    /// The collection's revision afterwards.
    pub revision: u64,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
}

/// The response to a step of a bulk load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The collection's id, which tells this load from a later one of the same name.
    pub collection: crate::CollectionId,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
}

impl From<Revised> for Ack {
    fn from(revised: Revised) -> Self {
        Self { replay: revised.replay }
    }
}

/// The response to the creation of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Created {
    /// Whether the request created the collection, rather than finding it.
    pub is_new: bool,
    /// The layout that the request chose or defaulted to. A request without settings also accepts
    /// an existing collection of the other layout.
    pub layout: Layout,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
}

/// A collection's settings and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// The settings.
    pub settings: Settings,
    /// The size. For a hashed collection, each group is read at its own instant.
    pub stats: Stats,
    /// The current revision of an ordered collection.
    pub revision: Option<u64>,
    /// Where an ordered collection was read.
    pub position: Option<LogPosition>,
    /// The quota, if there is one.
    pub quota_bytes: Option<u64>,
}

impl Description {
    /// The quota and its usage, if there is one.
    pub fn quota(&self) -> Option<QuotaUsage> {
        self.quota_bytes.map(|max_bytes| QuotaUsage::new(max_bytes, self.stats))
    }
}

/// The last log entry that a replica had applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The replica's group.
    pub group: GroupId,
    /// The entry's term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

/// A collection with all that can be set on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configured {
    /// The collection's name.
    pub name: String,
    /// Its layout and history setting.
    pub settings: Settings,
    /// Its quota, if it has one.
    pub quota_bytes: Option<u64>,
}
