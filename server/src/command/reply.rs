//! Renders responses in rdbv2's format, with all further information in headers.
//!
//! The body always has `collection`, `key` and `value`. A missing row has an empty key and value.
//! Values are JSON strings, but other APIs can store bytes that are not UTF-8. Those are never
//! truncated or altered: a read fails, and the response to a write, which has already taken effect,
//! omits the value and says so in a header.

use api::outcome::Value;
use api::service::{Ack, Found, Page, Row, Write, WriteResult, Written};
use axum::http::StatusCode;
use serde::Serialize;

use crate::auth::Shown;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::reply::Reply;
use crate::metrics::requests::MISMATCH;

/// The three fields that every response has.
#[derive(Clone, Copy, Serialize)]
struct Triple<'a> {
    collection: &'a str,
    key: &'a str,
    value: &'a str,
}

/// The response to `list collections`.
#[derive(Serialize)]
struct Collections<'a> {
    collection: &'static str,
    key: &'static str,
    value: &'a str,
    collections: &'a [String],
}

/// The response to `range` and `find`.
#[derive(Serialize)]
struct Entries<'a> {
    collection: &'a str,
    key: &'static str,
    value: &'static str,
    entries: Vec<Triple<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'a str>,
}

/// Renders the result of a write.
pub(crate) fn written(write: &Write, written: &Written, shown: Shown) -> Result<Reply, HttpError> {
    let (collection, operation, result) = (write.collection(), write.operation(), &written.result);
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
    let mut reply = Reply::json(&row).of_write(written, shown);
    if let Some(Err(_)) = text {
        reply = reply.with(header::VALUE, "not-text");
    }
    if is_mismatch {
        reply = reply.with(header::APPLIED, "no");
        (reply.status, reply.code) = (StatusCode::CONFLICT, MISMATCH);
    }
    Ok(reply)
}

/// Renders the result of a read of one row.
pub(crate) fn found(collection: &str, found: &Found) -> Result<Reply, HttpError> {
    let (row, version) = match &found.row {
        None => (absent(collection), 0),
        Some(Row { key, value, version }) => (triple(collection, key, value)?, *version),
    };
    Ok(Reply::json(&row).of_row(found.route.as_ref(), version))
}

/// Renders a page of rows.
pub(crate) fn page(collection: &str, page: &Page) -> Result<Reply, HttpError> {
    let entries = page
        .rows
        .iter()
        .map(|row| triple(collection, &row.key, &row.value))
        .collect::<Result<_, _>>()?;
    let cursor = page.cursor.as_deref();
    Ok(Reply::json(&Entries { collection, key: "", value: "", entries, cursor }))
}

/// Renders the result of creating or dropping a collection.
pub(crate) fn catalogue(collection: &str, done: &str, ran: Ack) -> Reply {
    Reply::json(&Triple { collection, key: "", value: done }).replay(ran.replay)
}

/// Renders the collections' names: joined as in rdbv2, and as a list, since they may have commas.
pub(crate) fn collections(names: &[String]) -> Reply {
    let joined = names.join(", ");
    Reply::json(&Collections { collection: "", key: "", value: &joined, collections: names })
}

fn absent(collection: &str) -> Triple<'_> {
    Triple { collection, key: "", value: "" }
}

fn triple<'a>(
    collection: &'a str,
    key: &'a [u8],
    value: &'a [u8],
) -> Result<Triple<'a>, HttpError> {
    match (std::str::from_utf8(key), std::str::from_utf8(value)) {
        (Ok(key), Ok(value)) => Ok(Triple { collection, key, value }),
        _ => Err(HttpError::new(
            StatusCode::CONFLICT,
            "not_text",
            "a row's key or value is not UTF-8, so JSON cannot represent it: read it with the API \
             that wrote it",
        )),
    }
}
