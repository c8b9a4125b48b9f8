//! Fills a new ordered collection with rows that keep the revisions and leases of another store.
//!
//! A load is [`Client::begin_load`], then the leases, then the rows, then [`Client::finish_load`].
//! To follow a source that is still written, send [`Client::update_load`] instead of leases and
//! rows, and [`Client::set_load_leases`] at the end.
//! Until it finishes, all other requests to the collection fail with `loading`. To abandon a load,
//! drop the collection. Every call needs `admin` on the collection, and takes effect at most once,
//! however often the client retries it.

use std::time::Duration;

use api::row::LeaseId;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use crate::entry::millis;
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;
use crate::response::json;

/// The maximum number of rows or leases in one call.
pub const ITEMS_MAX: usize = api::limits::LOAD_ITEMS_MAX;

/// A row to load.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision of the last write.
    pub version: u64,
    /// The revision that created the row.
    pub created: u64,
    /// The number of writes since the row was created, starting at 1.
    pub writes: u64,
    /// The lease that the row is bound to.
    pub lease: Option<LeaseId>,
}

impl Row {
    /// Returns a row without a lease that was written once, at `revision`.
    #[must_use]
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>, revision: u64) -> Self {
        Self {
            key: key.into(),
            value: value.into(),
            version: revision,
            created: revision,
            writes: 1,
            lease: None,
        }
    }

    fn json(&self) -> Value {
        json!({
            "key": STANDARD.encode(&self.key),
            "value": STANDARD.encode(&self.value),
            "version": self.version,
            "created": self.created,
            "writes": self.writes,
            "lease": self.lease,
        })
    }
}

impl Client {
    /// Starts a load from a source that is at `revision`, and creates the collection if needed.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_empty` if the collection was ever written,
    /// `loading` if it has an unfinished load, and `needs_ordered` if it is hashed.
    pub async fn begin_load(&self, collection: &str, revision: u64) -> Result<(), Error> {
        self.load_step(collection, json!({"begin": {"revision": revision}})).await
    }

    /// Adds up to [`ITEMS_MAX`] leases with their TTLs, which start when the load finishes.
    pub async fn load_leases(
        &self,
        collection: &str,
        leases: &[(LeaseId, Duration)],
    ) -> Result<(), Error> {
        self.load_step(collection, json!({"leases": leases_json(leases)})).await
    }

    /// Like [`Self::load_leases`], but also replaces the TTL of a lease that exists.
    pub async fn set_load_leases(
        &self,
        collection: &str,
        leases: &[(LeaseId, Duration)],
    ) -> Result<(), Error> {
        self.load_step(collection, json!({"set_leases": leases_json(leases)})).await
    }

    /// Adds or replaces `rows`, and deletes keys, as of the source's `revision`. Together, they may
    /// be [`ITEMS_MAX`] different keys.
    ///
    /// This creates the unknown leases of the rows, and deletes each lease that loses its last row.
    ///
    /// Returns the load's id. Pass it as `load` in all later calls, so that they fail if someone
    /// drops the collection and begins another load.
    pub async fn update_load(
        &self,
        collection: &str,
        load: Option<u32>,
        revision: u64,
        rows: &[Row],
        deleted: &[Bytes],
    ) -> Result<u32, Error> {
        #[derive(serde::Deserialize)]
        struct Updated {
            load: u32,
        }

        let rows: Value = rows.iter().map(Row::json).collect();
        let deleted: Value = deleted.iter().map(|key| STANDARD.encode(key)).collect();
        let update = json!({"load": load, "revision": revision, "rows": rows, "deleted": deleted});
        let response = self.send_step(collection, json!({"update": update})).await?;
        json::<Updated>(&response).map(|updated| updated.load)
    }

    /// Adds up to [`ITEMS_MAX`] rows, whose leases must have been added before.
    pub async fn load_rows(&self, collection: &str, rows: &[Row]) -> Result<(), Error> {
        let rows: Value = rows.iter().map(Row::json).collect();
        self.load_step(collection, json!({"rows": rows})).await
    }

    /// Opens the collection, provided that it has exactly this many rows and leases.
    pub async fn finish_load(&self, collection: &str, rows: u64, leases: u64) -> Result<(), Error> {
        self.load_step(collection, json!({"finish": {"rows": rows, "leases": leases}})).await
    }

    async fn load_step(&self, collection: &str, body: Value) -> Result<(), Error> {
        self.send_step(collection, body).await.map(drop)
    }

    async fn send_step(&self, collection: &str, body: Value) -> Result<Vec<u8>, Error> {
        let path = ["collections", collection, "load"];
        let request = RestRequest::new("load", Method::POST, &path).ordered(collection);
        self.send(RestRequest { body, ..request }).await
    }
}

fn leases_json(leases: &[(LeaseId, Duration)]) -> Value {
    leases.iter().map(|(id, ttl)| json!({"lease": id, "ttl_ms": millis(*ttl)})).collect()
}
