//! Creates collections with a layout, and inspects and changes their settings.

use std::time::Duration;

pub use api::quota::QuotaUsage;
use http::Method;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value, json};

use crate::entry::millis;
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;

/// How a collection's rows are spread over shards. It is fixed when the collection is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Layout {
    /// Rows are spread over all shards, so the collection scales with the cluster.
    #[default]
    Hashed,
    /// All rows are in one shard and share one revision counter. Transactions, leases, locks and
    /// reads of past revisions need this layout.
    Ordered,
}

/// The history setting to give a collection. Watches and reads of past revisions need history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The limits that differ from the layout's defaults, or `None` to keep no history.
    limits: Option<Map<String, Value>>,
}

/// The limits on the history that a collection keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Retention {
    /// The maximum size of the history, in bytes.
    pub max_bytes: u64,
    /// The maximum age of a change in milliseconds, or `None` for no limit.
    pub max_age_ms: Option<u64>,
}

/// A collection's name and layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    /// The collection's name.
    pub name: String,
    /// The collection's layout.
    pub layout: Layout,
}

/// A collection with all that was set on it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Configured {
    /// The collection's name.
    pub name: String,
    /// The collection's layout.
    pub layout: Layout,
    /// The limits on its history. It is `Some(None)` if history was turned off, and `None` if the
    /// collection has the default of its layout.
    #[serde(default, deserialize_with = "present")]
    pub history: Option<Option<Retention>>,
    /// The quota in bytes, if it has one.
    pub quota_bytes: Option<u64>,
}

fn present<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Option<Retention>>, D::Error> {
    Option::deserialize(json).map(Some)
}

/// A collection's settings and size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Collection {
    /// The collection's name.
    pub name: String,
    /// The collection's layout.
    pub layout: Layout,
    /// The limits on its history, or `None` if it keeps none.
    pub history: Option<Retention>,
    /// The number of rows.
    pub rows: u64,
    /// The size of the rows, in bytes.
    pub bytes: u64,
    /// The size of the history, in bytes.
    pub history_bytes: u64,
    /// The quota and its usage, if the collection has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<QuotaUsage>,
    /// The current revision of an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The oldest revision of an ordered collection that can still be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_revision: Option<u64>,
    /// The number of leases in an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<u64>,
}

impl Layout {
    /// Returns the layout's name in the APIs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hashed => "hashed",
            Self::Ordered => "ordered",
        }
    }
}

impl History {
    /// Keeps history within the layout's default limits.
    #[must_use]
    pub fn kept() -> Self {
        Self { limits: Some(Map::new()) }
    }

    /// Keeps no history. Only a hashed collection allows this.
    #[must_use]
    pub fn disabled() -> Self {
        Self { limits: None }
    }

    /// Keeps history, and limits its size.
    #[must_use]
    pub fn max_bytes(self, bytes: u64) -> Self {
        self.with("max_bytes", bytes.into())
    }

    /// Keeps history, and limits its age. `None` removes the limit.
    #[must_use]
    pub fn max_age(self, age: Option<Duration>) -> Self {
        self.with("max_age_ms", age.map(millis).into())
    }

    fn with(mut self, name: &str, limit: Value) -> Self {
        self.limits.get_or_insert_default().insert(name.to_owned(), limit);
        self
    }
}

impl Client {
    /// Creates a collection with a layout, or does nothing if it exists with that layout.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `layout_mismatch` if it has the other layout.
    pub async fn create_collection_with(
        &self,
        collection: &str,
        layout: Layout,
        history: Option<History>,
    ) -> Result<(), Error> {
        let body = match history {
            Some(history) => json!({"layout": layout, "history": history.limits}),
            None => json!({"layout": layout}),
        };
        let path = ["collections", collection];
        let request = RestRequest::new("create collection", Method::PUT, &path);
        self.send(RestRequest { body, ..request }).await.map(drop)
    }

    /// Replaces a collection's history setting.
    pub async fn set_history(&self, collection: &str, history: History) -> Result<(), Error> {
        let path = ["collections", collection];
        let body = json!({"history": history.limits});
        let request = RestRequest::new("set history", Method::PATCH, &path);
        self.send(RestRequest { body, ..request }).await.map(drop)
    }

    /// Sets a collection's quota in bytes, or removes it. This requires `admin` on `*`.
    ///
    /// Once the quota is used up, writes that add data fail with the code `quota_exceeded`.
    pub async fn set_quota(&self, collection: &str, bytes: Option<u64>) -> Result<(), Error> {
        let path = ["collections", collection];
        let request = RestRequest::new("set quota", Method::PATCH, &path);
        self.send(RestRequest { body: json!({"quota_bytes": bytes}), ..request }).await.map(drop)
    }

    /// Returns the names and layouts of the collections.
    pub async fn collections(&self) -> Result<Vec<Summary>, Error> {
        #[derive(Deserialize)]
        struct Listed {
            collections: Vec<Summary>,
        }
        let request = RestRequest::new("list collections", Method::GET, &["collections"]);
        Ok(self.manage::<Listed>(request).await?.collections)
    }

    /// Returns the settings of all collections. This requires the permission `audit`.
    pub async fn collection_settings(&self) -> Result<Vec<Configured>, Error> {
        #[derive(Deserialize)]
        struct Listed {
            collections: Vec<Configured>,
        }
        let request = RestRequest::new("list settings", Method::GET, &["collections"]);
        let request = RestRequest { query: &[("settings", "true")], ..request };
        Ok(self.manage::<Listed>(request).await?.collections)
    }

    /// Returns a collection's settings and size.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `no_such_collection` if it does not exist.
    pub async fn collection(&self, collection: &str) -> Result<Collection, Error> {
        let path = ["collections", collection];
        self.manage(RestRequest::new("show collection", Method::GET, &path)).await
    }

    /// Discards the history of an ordered collection before `revision`.
    pub async fn compact(&self, collection: &str, revision: u64) -> Result<(), Error> {
        let path = ["collections", collection, "compact"];
        let body = json!({"revision": revision});
        let request = RestRequest::new("compact", Method::POST, &path).ordered(collection);
        self.send(RestRequest { body, ..request }).await.map(drop)
    }
}
