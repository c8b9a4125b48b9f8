//! Rows with their lifetimes and revisions, and the methods of [`Client`] that return them.

use std::time::Duration;

use api::row::{LeaseId, Lifetime};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use reqwest::header::HeaderMap;
use serde::{Deserialize, Deserializer};

use crate::calls::{Client, Range};
use crate::error::Error;
use crate::keys::Keys;
use crate::request::Payload;
use crate::response::header;

/// A row with everything that the cluster records about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "WireRow")]
#[non_exhaustive]
pub struct Entry {
    /// The row's key.
    pub key: Bytes,
    /// The row's value.
    pub value: Bytes,
    /// The version of the row's last write. In an ordered collection, that is a revision.
    pub version: u64,
    /// The time until the row expires, if it has a TTL.
    pub ttl: Option<Duration>,
    /// The lease that the row is bound to.
    pub lease: Option<LeaseId>,
    /// The revision that created the row. Only ordered collections record it.
    pub created: Option<u64>,
    /// How often the row was written since its creation. Only ordered collections record it.
    pub writes: Option<u64>,
}

/// One page of rows from [`Client::entries`]. Superseded by [`Listing`].
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Entries {
    /// The rows, in key order.
    pub rows: Vec<Entry>,
    /// The position at which the next page starts, or `None` if this is the last page.
    pub cursor: Option<String>,
    /// The revision at which the rows were read, if the collection is ordered.
    pub revision: Option<u64>,
}

/// One page of a [`Scan`](crate::kv::Scan).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Listing {
    /// The rows whose keys have no delimiter after the prefix, in key order.
    pub rows: Vec<Entry>,
    /// The common prefixes of all other keys, in order. Each ends with the delimiter.
    #[serde(default, deserialize_with = "prefixes")]
    pub prefixes: Vec<Bytes>,
    /// The position at which the next page starts, or `None` if this is the last page.
    pub cursor: Option<String>,
    /// The revision at which the rows were read, if the collection is ordered.
    pub revision: Option<u64>,
}

/// The options of [`Client::list`]. The default lists every row with its value.
/// Superseded by the options of [`Scan`](crate::kv::Scan).
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListOptions<'o> {
    /// Reports the keys that contain this after the range's prefix once, as a common prefix.
    pub delimiter: Option<&'o str>,
    /// Leaves the values empty.
    pub keys_only: bool,
    /// Reads this past revision of an ordered collection.
    pub revision: Option<u64>,
}

/// The result of [`Kv::count`](crate::Kv::count).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Count {
    /// The number of rows.
    pub count: u64,
    /// The revision at which the rows were counted, if the collection is ordered.
    pub revision: Option<u64>,
}

/// How the byte fields of a JSON object are encoded.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Encoding {
    #[default]
    Text,
    Base64,
}

#[derive(Deserialize)]
struct WireRow {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    encoding: Encoding,
    #[serde(default)]
    version: u64,
    ttl_ms: Option<u64>,
    lease: Option<LeaseId>,
    created: Option<u64>,
    writes: Option<u64>,
}

#[derive(Deserialize)]
struct WirePrefix {
    prefix: String,
    encoding: Encoding,
}

fn prefixes<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<Bytes>, D::Error> {
    let all = Vec::<WirePrefix>::deserialize(json)?.into_iter();
    all.map(|wire| wire.encoding.decode(wire.prefix).map_err(serde::de::Error::custom)).collect()
}

impl Encoding {
    pub(crate) fn decode(self, text: String) -> Result<Bytes, base64::DecodeError> {
        match self {
            Self::Text => Ok(text.into()),
            Self::Base64 => STANDARD.decode(text).map(Bytes::from),
        }
    }
}

impl TryFrom<WireRow> for Entry {
    type Error = base64::DecodeError;

    fn try_from(row: WireRow) -> Result<Self, Self::Error> {
        let WireRow { key, value, encoding, version, ttl_ms, lease, created, writes } = row;
        let key = encoding.decode(key)?;
        let value = encoding.decode(value)?;
        let ttl = ttl_ms.map(Duration::from_millis);
        Ok(Self { key, value, version, ttl, lease, created, writes })
    }
}

impl Entry {
    /// Reads the fields that a response about one row has in its headers.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        Self {
            version: header(headers, "rdb-version").unwrap_or_default(),
            ttl: header(headers, "rdb-ttl-ms").map(Duration::from_millis),
            lease: header(headers, "rdb-lease"),
            created: header(headers, "rdb-created"),
            writes: header(headers, "rdb-writes"),
            ..Self::default()
        }
    }

    /// Checks that the response to a successful write echoes the requested lifetime.
    pub(crate) fn confirms(&self, lifetime: Lifetime) -> Result<(), Error> {
        match (lifetime, self.ttl, self.lease) {
            (Lifetime::Forever, ..) | (Lifetime::Ttl(_), Some(_), _) => Ok(()),
            (Lifetime::Lease(wanted), _, Some(echoed)) if wanted == echoed => Ok(()),
            _ => Err(Error::Unknown {
                code: "lifetime_ignored".to_owned(),
                message: "the row was written, but the node did not confirm its TTL or lease; \
                          older releases ignore both, so the row may never expire"
                    .to_owned(),
            }),
        }
    }
}

impl Client {
    /// Reads a text row with its TTL, lease and revisions. Superseded by
    /// [`Kv::get`](crate::Kv::get).
    #[doc(hidden)]
    pub async fn entry(&self, collection: &str, key: &str) -> Result<Option<Entry>, Error> {
        self.read_entry(collection, Payload { key: Some(key), ..Payload::default() }).await
    }

    /// Looks up a value like [`Self::get_value`], with its TTL, lease and revisions.
    pub async fn value_entry(&self, collection: &str, value: &str) -> Result<Option<Entry>, Error> {
        self.read_entry(collection, Payload { value: Some(value), ..Payload::default() }).await
    }

    async fn read_entry<'r>(
        &self,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Option<Entry>, Error> {
        let response = self.read("get", collection, payload).await?;
        let key = Bytes::from(response.body.key);
        let value = response.body.value.into();
        Ok((!key.is_empty()).then_some(Entry { key, value, ..response.attributes }))
    }

    /// Reads a row as it was at `revision`. Superseded by
    /// [`Get::revision`](crate::kv::Get::revision).
    #[doc(hidden)]
    pub async fn entry_at(
        &self,
        collection: &str,
        key: &str,
        revision: u64,
    ) -> Result<Option<Entry>, Error> {
        self.kv(collection).get(key).revision(revision).await
    }

    /// Returns one page of the rows whose keys are in `range`. Superseded by
    /// [`Scan::page`](crate::kv::Scan::page).
    #[doc(hidden)]
    pub async fn entries(
        &self,
        collection: &str,
        range: Range<'_>,
        revision: Option<u64>,
    ) -> Result<Entries, Error> {
        let options = ListOptions { revision, ..ListOptions::default() };
        let Listing { rows, cursor, revision, .. } = self.list(collection, range, options).await?;
        Ok(Entries { rows, cursor, revision })
    }

    /// Returns one page, with keys grouped by a delimiter or without values. Superseded by
    /// [`Scan::page`](crate::kv::Scan::page).
    #[doc(hidden)]
    pub async fn list(
        &self,
        collection: &str,
        range: Range<'_>,
        options: ListOptions<'_>,
    ) -> Result<Listing, Error> {
        let mut scan = self.kv(collection).scan(range.keys()).revision(options.revision);
        if let Some(delimiter) = options.delimiter {
            scan = scan.delimiter(delimiter);
        }
        if options.keys_only {
            scan = scan.keys_only();
        }
        scan.page_size(range.limit).cursor(range.cursor).page().await
    }

    /// Counts the rows whose keys are in `range`, ignoring its limit and cursor. Superseded by
    /// [`Kv::count`](crate::Kv::count).
    #[doc(hidden)]
    pub async fn count(
        &self,
        collection: &str,
        range: Range<'_>,
        revision: Option<u64>,
    ) -> Result<Count, Error> {
        self.kv(collection).count(range.keys()).revision(revision).await
    }

    /// Writes any bytes, and returns the version. Superseded by [`Kv::put`](crate::Kv::put).
    #[doc(hidden)]
    pub async fn put_bytes(
        &self,
        collection: &str,
        key: &[u8],
        value: &[u8],
    ) -> Result<u64, Error> {
        Ok(self.kv(collection).put(key, value).await?.version)
    }
}

impl Range<'_> {
    fn keys(&self) -> Keys {
        let mut keys = self.prefix.map_or_else(Keys::all, Keys::prefix);
        if !self.start.is_empty() {
            keys = keys.with_start(self.start);
        }
        if let Some(end) = self.end {
            keys = keys.with_end(end);
        }
        keys
    }
}

/// Converts a duration to milliseconds, rounding up so that nothing expires early.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
