//! Converts rows of any bytes, with their lifetimes, to JSON and to table cells.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::Entry;
use serde_json::{Map, Value};

/// Encodes byte strings as text if all are UTF-8, and otherwise as base64. Also returns the name of
/// the encoding.
pub(crate) fn encode<B: AsRef<[u8]>>(fields: &[B]) -> (Vec<String>, &'static str) {
    let text = fields.iter().map(|bytes| str::from_utf8(bytes.as_ref()).map(str::to_owned));
    match text.collect() {
        Ok(text) => (text, "text"),
        Err(_) => (fields.iter().map(|bytes| STANDARD.encode(bytes)).collect(), "base64"),
    }
}

/// Returns the JSON fields `key`, `value` and `encoding`.
pub(crate) fn pair(key: &[u8], value: &[u8]) -> Map<String, Value> {
    let (text, encoding) = encode(&[key, value]);
    let values = text.into_iter().chain([encoding.to_owned()]).map(Value::from);
    ["key", "value", "encoding"].map(str::to_owned).into_iter().zip(values).collect()
}

/// Returns JSON fields for byte strings. The field `encoding` is present only if they are base64.
pub(crate) fn fields(named: &[(&str, &[u8])]) -> Map<String, Value> {
    let values: Vec<_> = named.iter().map(|(_, bytes)| bytes).collect();
    let (texts, encoding) = encode(&values);
    let names = named.iter().map(|(name, _)| (*name).to_owned());
    let mut fields: Map<String, Value> = names.zip(texts.into_iter().map(Value::from)).collect();
    if encoding != "text" {
        fields.insert("encoding".to_owned(), encoding.into());
    }
    fields
}

/// Returns the JSON fields that only some rows have.
pub(crate) fn attributes(row: &Entry) -> impl Iterator<Item = (String, Value)> + use<> {
    let fields = [
        ("ttl_ms", row.ttl.map(|ttl| millis(ttl).into())),
        ("lease", row.lease.map(|lease| lease.to_string().into())),
        ("created", row.created.map(Value::from)),
        ("writes", row.writes.map(Value::from)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))
}

/// Converts a row to JSON, with the fields of the REST API.
pub(crate) fn object(row: &Entry) -> Map<String, Value> {
    let mut object = pair(&row.key, &row.value);
    object.insert("version".to_owned(), row.version.into());
    object.extend(attributes(row));
    object
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
