//! Parses responses from `/command` into rows, write results and pages.

use std::str::FromStr;
use std::time::Duration;

use api::row::LeaseId;
use http::header::HeaderMap;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::entry::Entry;
use crate::error::Error;
use crate::row::Row;

/// The result of a successful write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The row's key.
    pub key: String,
    /// The row's value after the write. It is `None` in the same cases as [`Row::value`].
    pub value: Option<String>,
    /// The row's version after the write.
    pub version: u64,
    /// Whether an earlier attempt of the same request had already applied the write. If so, this is
    /// the result of that attempt, and the row may have changed since.
    pub replay: bool,
}

/// One page of the results of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The rows, in the order of the scan.
    pub rows: Vec<Row>,
    /// The position at which the next page starts, or `None` if this is the last page. Repeat the
    /// call with this cursor to continue.
    pub cursor: Option<String>,
}

/// A parsed response from `/command`, for any action.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) body: Body,
    pub(crate) version: Option<u64>,
    pub(crate) replay: bool,
    pub(crate) shard: Option<u16>,
    pub(crate) group: Option<u32>,
    pub(crate) served_by: Option<String>,
    /// The node that leads the group.
    pub(crate) leader: Option<String>,
    /// Whether the row has a value that the body omits.
    pub(crate) value_left_out: bool,
    /// The row's fields other than its key and value.
    pub(crate) attributes: Entry,
}

/// The JSON body of a response from `/command`.
#[derive(Debug, Deserialize)]
pub(crate) struct Body {
    pub(crate) key: String,
    pub(crate) value: String,
    #[serde(default)]
    pub(crate) entries: Vec<ScannedRow>,
    #[serde(default)]
    pub(crate) cursor: Option<String>,
    #[serde(default)]
    pub(crate) collections: Vec<String>,
}

/// A row in the response to a scan.
#[derive(Debug, Deserialize)]
pub(crate) struct ScannedRow {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) lease: Option<LeaseId>,
}

/// Parses a response body as JSON.
pub(crate) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(body).map_err(|error| Error::Garbled { message: error.to_string() })
}

/// Parses a response header, or returns `None` if it is missing or invalid.
pub(crate) fn header<T: FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Returns the error for a response to a write that does not name the row's version.
pub(crate) fn missing_version() -> Error {
    Error::Garbled { message: "missing Rdb-Version header".to_owned() }
}

impl Response {
    pub(crate) fn read(headers: &HeaderMap, body: &[u8]) -> Result<Self, Error> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        Ok(Self {
            body: json(body)?,
            version: text("rdb-version").and_then(|version| version.parse().ok()),
            replay: text("rdb-replay") == Some("true"),
            shard: text("rdb-shard").and_then(|shard| shard.parse().ok()),
            group: text("rdb-group").and_then(|group| group.parse().ok()),
            served_by: text("rdb-served-by").map(str::to_owned),
            leader: text("rdb-leader").map(str::to_owned),
            value_left_out: text("rdb-replay-value").or(text("rdb-value")).is_some(),
            attributes: Entry::from_headers(headers),
        })
    }

    /// Returns the row in the response. An empty key means that there is no row.
    pub(crate) fn row(self) -> Option<Row> {
        let value = self.value();
        let Body { key, .. } = self.body;
        (!key.is_empty()).then_some(Row { key, value, version: self.version })
    }

    /// Like [`Self::row`], with the row's TTL, lease and revisions.
    pub(crate) fn entry(self) -> Option<Entry> {
        let Body { key, value, .. } = self.body;
        (!key.is_empty()).then(|| Entry { key: key.into(), value: value.into(), ..self.attributes })
    }

    /// Interprets the response as the result of a write.
    pub(crate) fn written(self) -> Result<Written, Error> {
        let value = self.value();
        let version = self.version.ok_or_else(missing_version)?;
        Ok(Written { key: self.body.key, value, version, replay: self.replay })
    }

    pub(crate) fn page(self) -> Page {
        let rows = self.body.entries.into_iter();
        let rows =
            rows.map(|entry| Row { key: entry.key, value: Some(entry.value), version: None });
        Page { rows: rows.collect(), cursor: self.body.cursor }
    }

    fn value(&self) -> Option<String> {
        (!self.value_left_out).then(|| self.body.value.clone())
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
}
