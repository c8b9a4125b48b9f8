//! The role of a node that manages collections and their settings.

use super::{Ack, Call, Response};
use crate::collection::{History, Layout, Settings};
use crate::query::Stats;

/// Creates, inspects and drops collections.
pub trait Collections {
    /// Creates the collection unless it exists. With `settings`, an existing collection must have
    /// their layout, and keeps its own history setting.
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

    /// Returns a collection's settings, without asking any data group.
    fn collection_settings(&self, call: Call, name: String) -> impl Response<Settings>;

    /// Returns a collection's settings and size.
    fn describe_collection(&self, call: Call, name: String) -> impl Response<Description>;

    /// Changes how much history a collection keeps.
    fn set_history(&self, call: Call, name: String, history: History) -> impl Response<Ack>;

    /// Rejects reads and watches below `revision` from now on. The history before it is trimmed in
    /// the background. A revision at or below the last compaction is an error.
    fn compact(&self, call: Call, name: String, revision: u64) -> impl Response<Ack>;
}

/// The response to the creation of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Created {
    /// Whether the request created the collection, rather than finding it.
    pub is_new: bool,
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
}
