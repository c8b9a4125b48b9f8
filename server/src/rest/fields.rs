//! The JSON of rows and byte strings, which all bodies of the REST API share.

use std::borrow::Cow;

use api::row::{KeyRange, Row};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};

use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::json_segments;
use crate::http::outlet::Segments;

/// How the keys and values in one object are written. The default in a request is `text`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(super) enum Encoding {
    /// UTF-8.
    #[default]
    Text,
    /// Base64 with padding. A response uses it if any of them is not UTF-8.
    Base64,
}

impl Encoding {
    /// Returns the encoding for an object with these byte strings.
    pub(super) fn for_fields<'b>(fields: impl IntoIterator<Item = &'b Bytes>) -> Self {
        let is_text = fields.into_iter().all(|bytes| str::from_utf8(bytes).is_ok());
        if is_text { Self::Text } else { Self::Base64 }
    }

    /// Encodes one of the byte strings that [`Self::for_fields`] was given.
    pub(super) fn encode(self, bytes: &[u8]) -> Cow<'_, str> {
        match self {
            Self::Text => str::from_utf8(bytes).unwrap_or_default().into(),
            Self::Base64 => STANDARD.encode(bytes).into(),
        }
    }

    /// Decodes a field of a request.
    pub(super) fn decode(self, text: String, field: &str) -> Result<Bytes, HttpError> {
        match self {
            Self::Text => Ok(text.into()),
            Self::Base64 => STANDARD.decode(text).map(Bytes::from).map_err(|error| {
                HttpError::bad_request(format!("{field} is not base64 with padding: {error}"))
            }),
        }
    }
}

/// A row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Row"))]
pub(super) struct JsonRow<'r> {
    /// The row's key.
    key: Cow<'r, str>,
    /// The row's value.
    value: Cow<'r, str>,
    encoding: Encoding,
    /// The row's version. In an ordered collection, it is the revision of the last write.
    version: u64,
    /// The time until the row expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// The lease that the row is bound to.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    /// The revision that created the row, in an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<u64>,
    /// The number of writes since the row was created, in an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    writes: Option<u64>,
}

impl<'r> From<&'r Row> for JsonRow<'r> {
    fn from(row: &'r Row) -> Self {
        let json = Self::without_value(row);
        Self { value: json.encoding.encode(&row.value), ..json }
    }
}

impl<'r> JsonRow<'r> {
    /// Returns the row with an empty value, and the segments of that value.
    pub(super) fn split(row: &'r Row) -> (Self, Segments) {
        let json = Self::without_value(row);
        let value = match json.encoding {
            Encoding::Text => json_segments::escaped(row.value.clone()),
            Encoding::Base64 => json_segments::base64(row.value.clone()),
        };
        (json, value)
    }

    fn without_value(row: &'r Row) -> Self {
        let encoding = Encoding::for_fields([&row.key, &row.value]);
        Self {
            key: encoding.encode(&row.key),
            value: Cow::default(),
            encoding,
            version: row.version,
            ttl_ms: row.ttl_ms,
            lease: row.lease().map(String::from),
            created: row.lineage.map(|lineage| lineage.created),
            writes: row.lineage.map(|lineage| lineage.writes),
        }
    }
}

/// Builds a range from the fields `key`, `prefix`, `start` and `end`. Returns `None` if none of
/// them is given.
pub(super) fn key_range(fields: [Option<Bytes>; 4]) -> Result<Option<KeyRange>, HttpError> {
    Ok(Some(match fields {
        [None, None, None, None] => return Ok(None),
        [Some(key), None, None, None] => {
            bounds::row_key(&key, "key")?;
            KeyRange::key(key)
        }
        [None, Some(prefix), None, None] => {
            bounds::key(prefix.len(), "prefix")?;
            KeyRange::prefix(prefix)
        }
        [None, None, start, end] => {
            // A bound may be one byte longer than a key, to start or end right after any key.
            let length = |bound: &Option<Bytes>| {
                bound.as_ref().map_or(0, |bound| bound.len().saturating_sub(1))
            };
            bounds::key(length(&start), "start")?;
            bounds::key(length(&end), "end")?;
            KeyRange { start: start.unwrap_or_default(), end }
        }
        _ => {
            let text = "the range is ambiguous: give key, or prefix, or start and end";
            return Err(HttpError::bad_request(text));
        }
    }))
}

/// A field whose `null` differs from its absence.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Nullable<T> {
    #[default]
    Absent,
    Given(Option<T>),
}

impl<T> Nullable<T> {
    /// Converts the field, or returns `None` if it is absent.
    pub(super) fn map<U>(self, convert: impl FnOnce(Option<T>) -> U) -> Option<U> {
        match self {
            Self::Absent => None,
            Self::Given(value) => Some(convert(value)),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Nullable<T> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        Option::deserialize(json).map(Self::Given)
    }
}
