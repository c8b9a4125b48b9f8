//! Rows with their lifetimes and revisions.

use std::time::Duration;

use api::row::LeaseId;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer};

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

/// Converts a duration to milliseconds, rounding up so that nothing expires early.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
