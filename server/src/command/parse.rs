//! Parses the JSON body of `/command` into its fields.
//!
//! The parser rejects whatever it does not understand, because a misspelled condition would
//! otherwise make a write unconditional. It skips a byte order mark. Strings without escapes are
//! borrowed from the body.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;

use api::collection::Layout;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, Visitor};

use crate::http::error::HttpError;
use crate::http::json::NOT_JSON;

/// The UTF-8 byte order mark, which some editors write.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// How many characters of a field's name an error repeats.
const SHOWN_NAME_MAX: usize = 32;

/// The arguments of a command. Which of them apply depends on the action.
#[derive(Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Payload"))]
#[cfg_attr(test, schemars(deny_unknown_fields))]
#[cfg_attr(test, schemars(extend("type" = ["object", "null"])))]
pub(crate) struct Fields<'b> {
    /// The one field that is outside the payload.
    #[cfg_attr(test, schemars(skip))]
    pub(crate) action: Option<Text<'b>>,
    /// The collection's name.
    pub(crate) collection: Option<Text<'b>>,
    /// The value to write or look up, or the start of a `range` by value.
    pub(crate) value: Option<Text<'b>>,
    /// The row's key, or the start of a `range` by key.
    pub(crate) key: Option<Text<'b>>,
    /// The value that `cas` expects. `null` expects that there is no row.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub(crate) expected: Expected<'b>,
    /// The version that the row must have. 0 means that it must not exist.
    pub(crate) if_version: Option<u64>,
    /// The end of a `range`, exclusive.
    pub(crate) end: Option<Text<'b>>,
    /// The prefix of all keys or values in a `range`.
    pub(crate) prefix: Option<Text<'b>>,
    /// The most rows that `range` or `find` returns.
    #[cfg_attr(test, schemars(range(min = 1, max = api::limits::RANGE_ROWS_MAX)))]
    pub(crate) limit: Option<u64>,
    /// The cursor from the previous page.
    pub(crate) cursor: Option<Text<'b>>,
    /// The consistency of a read. The default is `linearizable`.
    #[cfg_attr(test, schemars(with = "Option<api::service::Consistency>"))]
    pub(crate) consistency: Option<Text<'b>>,
    /// The TTL of the written row. `append` and `increment` apply it only if they create the row.
    #[cfg_attr(test, schemars(range(min = 1, max = api::limits::TTL_MS_MAX)))]
    pub(crate) ttl_ms: Option<u64>,
    /// The lease to bind the written row to, instead of a TTL.
    pub(crate) lease: Option<Text<'b>>,
    /// The amount that `increment` adds. The default is 1.
    pub(crate) by: Option<i64>,
    /// The layout for `create collection`. Without it, a collection of either layout may exist.
    pub(crate) layout: Option<Layout>,
}

/// A string, which is borrowed from the body if it has no escapes.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, description = ""))]
#[serde(transparent)]
pub(crate) struct Text<'b>(#[serde(borrow)] Cow<'b, str>);

impl Text<'_> {
    /// Returns the string's bytes. A borrowed string shares the memory of `body`, its source.
    pub(crate) fn bytes(&self, body: &Bytes) -> Bytes {
        match &self.0 {
            Cow::Borrowed(text) => body.slice_ref(text.as_bytes()),
            Cow::Owned(text) => Bytes::copy_from_slice(text.as_bytes()),
        }
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// The value that a `cas` expects. Unlike in other fields, null has a meaning: there is no row.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Expected<'b> {
    #[default]
    Missing,
    Null,
    Value(Text<'b>),
}

/// Parses `body`.
pub(crate) fn parse(body: &[u8]) -> Result<Fields<'_>, HttpError> {
    let mut fields = Fields::default();
    let mut complaint = None;
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let mut json = serde_json::Deserializer::from_slice(body);
    let object = Object { level: Level::Command, fields: &mut fields, complaint: &mut complaint };
    let Err(error) = object.deserialize(&mut json).and_then(|()| json.end()) else {
        return Ok(fields);
    };
    let line = error.line();
    let column = error.column();
    Err(HttpError::bad_request(match complaint {
        // A syntax error inside a field is not a matter of the field's type.
        _ if !error.is_data() => format!("{NOT_JSON}: {error}"),
        Some(complaint) => complaint,
        // Serde's message would quote the value.
        None => format!("{NOT_JSON}: wrong type at line {line} column {column}"),
    }))
}

/// Which of the two objects of a request is being read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Command,
    Payload,
}

/// Reads one object into the fields.
struct Object<'f, 'b> {
    level: Level,
    fields: &'f mut Fields<'b>,
    /// The message for the client. The innermost field that fails sets it.
    complaint: &'f mut Option<String>,
}

impl<'b> Object<'_, 'b> {
    /// Reads the value of one field. As in rdbv2, a text that is null counts as absent. A number
    /// must not be null, which is what JavaScript makes of `NaN`, and neither must the key.
    fn field<M: MapAccess<'b>>(&mut self, name: &str, map: &mut M) -> Result<(), M::Error> {
        let fields = &mut *self.fields;
        match (self.level, name) {
            (Level::Command, "action") => fields.action = map.next_value()?,
            (Level::Command, "payload") => {
                let complaint = &mut *self.complaint;
                map.next_value_seed(Object { level: Level::Payload, fields, complaint })?;
            }
            (Level::Payload, "collection") => fields.collection = map.next_value()?,
            (Level::Payload, "value") => fields.value = map.next_value()?,
            (Level::Payload, "key") => fields.key = Some(map.next_value()?),
            (Level::Payload, "expected") => {
                let expected: Option<Text<'b>> = map.next_value()?;
                fields.expected = expected.map_or(Expected::Null, Expected::Value);
            }
            (Level::Payload, "if_version") => fields.if_version = Some(map.next_value()?),
            (Level::Payload, "end") => fields.end = map.next_value()?,
            (Level::Payload, "prefix") => fields.prefix = map.next_value()?,
            (Level::Payload, "limit") => fields.limit = Some(map.next_value()?),
            (Level::Payload, "cursor") => fields.cursor = map.next_value()?,
            (Level::Payload, "consistency") => fields.consistency = map.next_value()?,
            (Level::Payload, "ttl_ms") => fields.ttl_ms = Some(map.next_value()?),
            (Level::Payload, "lease") => fields.lease = map.next_value()?,
            (Level::Payload, "by") => fields.by = Some(map.next_value()?),
            (Level::Payload, "layout") => fields.layout = map.next_value()?,
            (level, _) => return Err(self.complain(unknown_field(level, name))),
        }
        Ok(())
    }

    fn complain<E: de::Error>(&mut self, text: String) -> E {
        *self.complaint = Some(text);
        E::custom("rejected")
    }
}

/// The message for a field whose value has the wrong type.
fn wrong_type(level: Level, name: &str) -> String {
    let wanted = match (level, name) {
        (Level::Command, "action") => return "action must be a string".to_owned(),
        (Level::Command, "payload") => return "payload must be an object".to_owned(),
        (Level::Payload, "collection" | "value" | "key" | "consistency") => "a string",
        (Level::Payload, "end" | "prefix" | "cursor" | "lease") => "a string",
        (Level::Payload, "expected") => "a string or null",
        (Level::Payload, "layout") => "hashed or ordered",
        _ => "a whole number, without quotes",
    };
    format!("payload.{name} must be {wanted}")
}

fn unknown_field(level: Level, name: &str) -> String {
    let known = match level {
        Level::Command => "a command has only action and payload",
        Level::Payload => {
            "a payload has collection, key, value, if_version, expected, ttl_ms, lease, by, end, \
             prefix, limit, cursor, consistency and layout"
        }
    };
    // The client chose the name, so it is escaped.
    let shown: String = name.chars().take(SHOWN_NAME_MAX).flat_map(char::escape_default).collect();
    format!("field \"{shown}\" is unknown: {known}")
}

impl<'b> DeserializeSeed<'b> for Object<'_, 'b> {
    type Value = ();

    fn deserialize<D: Deserializer<'b>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'b> Visitor<'b> for Object<'_, 'b> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        match self.level {
            // A payload may be absent, and null is how some clients say so.
            Level::Payload => Ok(()),
            Level::Command => Err(E::invalid_type(de::Unexpected::Unit, &self)),
        }
    }

    fn visit_map<M: MapAccess<'b>>(mut self, mut map: M) -> Result<(), M::Error> {
        let mut seen: Vec<Cow<'b, str>> = Vec::with_capacity(8);
        while let Some(Text(name)) = map.next_key()? {
            if seen.contains(&name) {
                return Err(self.complain(format!("field \"{name}\" is given twice; give it once")));
            }
            self.field(&name, &mut map).inspect_err(|_| {
                self.complaint.get_or_insert_with(|| wrong_type(self.level, &name));
            })?;
            seen.push(name);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
