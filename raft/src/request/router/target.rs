//! One incarnation of a collection, as the target of a request.

use api::collection::{Layout, Settings};
use api::service::RequestError;
use api::{CollectionId, ShardId, ShardSet};
use state::MetaState;

/// A collection's name, with what the catalog said about it at one point.
#[derive(Clone, Copy, Debug)]
pub struct Target<'n> {
    /// The name.
    pub name: &'n str,
    /// The id, which is [`CollectionId::NONE`] if the collection does not exist.
    pub id: CollectionId,
    /// The settings. The layout belongs to the id, but the history setting can change.
    pub settings: Settings,
    /// The quota, if there is one.
    pub quota_bytes: Option<u64>,
}

impl<'n> Target<'n> {
    /// The collection that serves requests for `name` in this view.
    pub(super) fn find(meta: &MetaState, name: &'n str) -> Option<Self> {
        let collection = meta.collection(name).filter(|collection| !collection.dropping)?;
        Some(Self {
            name,
            id: collection.id,
            settings: collection.settings,
            quota_bytes: collection.quota_bytes,
        })
    }

    /// Stands in for a collection that does not exist. It is empty, and has no revision.
    pub fn missing(name: &'n str, layout: Layout) -> Self {
        let settings = Settings { layout, ..Settings::default() };
        Self { name, id: CollectionId::NONE, settings, quota_bytes: None }
    }

    /// The layout.
    pub fn layout(&self) -> Layout {
        self.settings.layout
    }

    /// The shard that holds `key`.
    pub fn shard(&self, key: &[u8]) -> ShardId {
        self.layout().shard(self.name, key)
    }

    /// The shards that may hold its rows.
    pub fn shards(&self) -> ShardSet {
        self.layout().shards(self.name)
    }

    /// Fails unless the collection is ordered.
    pub fn ordered(self) -> Result<Self, RequestError> {
        if self.layout() == Layout::Ordered { Ok(self) } else { Err(self.needs_ordered()) }
    }

    pub(super) fn needs_ordered(&self) -> RequestError {
        RequestError::NeedsOrdered { collection: self.name.to_owned() }
    }
}
