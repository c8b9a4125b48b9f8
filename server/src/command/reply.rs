//! Renders responses in rdbv2's format, with all further information in headers.
//!
//! The body always has `collection`, `key` and `value`. A missing row has an empty key and value.
//! Values are JSON strings, but other APIs can store bytes that are not UTF-8. Those are never
//! truncated or altered: a read fails, and the response to a write, which has already taken effect,
//! omits the value and says so in a header.

use api::outcome::Value;
use api::service::{Ack, ErrorCode, Found, Page, Row, Write, WriteResult, Written};
use axum::http::StatusCode;
use serde::Serialize;

use crate::http::error::HttpError;
use crate::http::header;
use crate::http::reply::Reply;
use crate::http::reply::Shown;
use crate::metrics::requests::MISMATCH;

/// A row in rdbv2's format.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Entry"))]
struct Triple<'a> {
    /// The collection's name.
    collection: &'a str,
    /// The row's key. It is empty if there is no row.
    key: &'a str,
    /// The row's value. It is empty if there is no row. Actions on collections put their result
    /// here.
    value: &'a str,
    /// In `entries`: the time until the row expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// In `entries`: the lease that the row is bound to.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

/// The response to a command.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Answer"))]
pub(crate) struct CommandResponse<'a> {
    #[serde(flatten)]
    row: Triple<'a>,
    /// The rows that `range` or `find` returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<Vec<Triple<'a>>>,
    /// The cursor for the next page of `entries`. It is absent after the last row.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'a str>,
    /// The names that `list collections` returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    collections: Option<&'a [String]>,
}

impl<'a> CommandResponse<'a> {
    fn new(row: Triple<'a>) -> Self {
        Self { row, ..Self::default() }
    }
}

/// Renders the result of a write.
pub(crate) fn written(write: &Write, written: &Written, shown: Shown) -> Result<Reply, HttpError> {
    let collection = write.collection();
    let operation = write.operation();
    let result = &written.result;
    let is_mismatch = matches!(result, WriteResult::Mismatch { .. });

    let value: Option<&[u8]> = match result.value() {
        _ if result.version() == 0 => None,
        _ if shown == Shown::Withheld => Some(b""),
        Value::Bytes(bytes) => Some(bytes),
        // The result does not repeat the value that the client sent.
        Value::None if !is_mismatch => Some(operation.value().map_or(b"", |value| value)),
        // There is a row, but the result lacks its value.
        Value::None | Value::Omitted => Some(b""),
    };
    let text = value.map(str::from_utf8);
    let row = match text {
        None => absent(collection),
        Some(value) => triple(collection, operation.key(), value.unwrap_or_default().as_bytes())?,
    };

    let mut reply = Reply::json(&CommandResponse::new(row)).with_written(written, shown);
    reply = reply.echo(write.lifetime(), result);
    if let Some(Err(_)) = text {
        reply = reply.with(header::VALUE, "not-text");
    }
    if is_mismatch {
        reply = reply.with(header::APPLIED, "no");
        reply.status = StatusCode::CONFLICT;
        reply.code = MISMATCH;
    }
    Ok(reply)
}

/// Renders the result of a read of one row.
pub(crate) fn found(collection: &str, found: &Found) -> Result<Reply, HttpError> {
    let row = match &found.row {
        None => absent(collection),
        Some(Row { key, value, .. }) => triple(collection, key, value)?,
    };
    Ok(Reply::json(&CommandResponse::new(row)).with_found(found))
}

/// Renders a page of rows.
pub(crate) fn page(collection: &str, page: &Page) -> Result<Reply, HttpError> {
    let entries = page.rows.iter().map(|row| {
        let ttl_ms = row.ttl_ms;
        let lease = row.lease().map(String::from);
        triple(collection, &row.key, &row.value).map(|triple| Triple { ttl_ms, lease, ..triple })
    });
    let entries = entries.collect::<Result<_, _>>()?;
    let cursor = page.cursor.as_deref();
    Ok(Reply::json(&CommandResponse {
        entries: Some(entries),
        cursor,
        ..CommandResponse::new(absent(collection))
    }))
}

/// Renders the result of creating or dropping a collection.
pub(crate) fn catalogue(collection: &str, done: &str, ack: Ack) -> Reply {
    Reply::json(&CommandResponse::new(Triple { value: done, ..absent(collection) }))
        .replay(ack.replay)
}

/// Renders the collections' names: joined as in rdbv2, and as a list, since they may have commas.
pub(crate) fn collections(names: &[String]) -> Reply {
    let joined = names.join(", ");
    let row = Triple { value: &joined, ..Triple::default() };
    Reply::json(&CommandResponse { collections: Some(names), ..CommandResponse::new(row) })
}

fn absent(collection: &str) -> Triple<'_> {
    Triple { collection, ..Triple::default() }
}

fn triple<'a>(
    collection: &'a str,
    key: &'a [u8],
    value: &'a [u8],
) -> Result<Triple<'a>, HttpError> {
    match (std::str::from_utf8(key), std::str::from_utf8(value)) {
        (Ok(key), Ok(value)) => Ok(Triple { key, value, ..absent(collection) }),
        _ => Err(HttpError::new(
            StatusCode::CONFLICT,
            ErrorCode::NotText,
            "a row's key or value is not UTF-8, so JSON cannot represent it: read it with the API \
             that wrote it",
        )),
    }
}
