//! Parses a request to list rows by key, and renders the page as JSON or JSON lines.

use std::borrow::Cow;

use api::service::{Bounds, Page, Range, Row, Scan};
use api::wire::headers::quality;
use axum::http::HeaderValue;
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use crate::bounds;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::query::Query;
use crate::http::reply::{JSON_LINES, Reply};

/// The response format.
#[derive(Clone, Copy)]
pub(super) enum Format {
    Json,
    Lines,
}

/// A page of rows, in key order.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Page"))]
pub(crate) struct Rows<'r> {
    /// The rows.
    rows: Vec<ListedRow<'r>>,
    /// The cursor for the next page. It is absent after the last row.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'r str>,
}

/// A row in a page.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Row"))]
struct ListedRow<'r> {
    /// The row's key.
    key: Cow<'r, str>,
    /// The row's value.
    value: Cow<'r, str>,
    /// The encoding of both key and value: `text`, or `base64` if either is not UTF-8.
    #[cfg_attr(test, schemars(extend("enum" = ["text", "base64"])))]
    encoding: &'static str,
    /// The row's version.
    version: u64,
}

/// Parses the query. An empty parameter counts as absent.
pub(super) fn request(collection: String, head: &Parts) -> Result<(Scan, Format), HttpError> {
    let known = ["prefix", "start", "end", "limit", "cursor", "consistency", "format"];
    let query = Query::parse(head.uri.query(), &known)?;
    let key = |name| {
        let key = query.bytes(name).unwrap_or_default();
        bounds::key(key.len(), name).map(|()| key)
    };
    let text = |name| query.text(name).map(|text| text.filter(|text| !text.is_empty()));
    let end = Some(key("end")?).filter(|end| !end.is_empty());
    let range = Range::Keys(Bounds { start: key("start")?, end, prefix: key("prefix")? });
    let limit = if text("limit")?.is_some() { query.number("limit")? } else { None };
    let (limit, cursor) = (bounds::rows(limit, "limit")?, text("cursor")?.map(str::to_owned));
    let weight = |media_type| quality(&head.headers, media_type);
    let lines = weight(JSON_LINES).max(weight("application/jsonl"));
    let format = match text("format")? {
        None if lines > 0 && lines >= weight("application/json") => Format::Lines,
        None | Some("json") => Format::Json,
        Some("ndjson" | "jsonl") => Format::Lines,
        Some(_) => return Err(HttpError::bad_request("format is unknown: give json or ndjson")),
    };
    Ok((Scan { collection, range, limit, cursor, consistency: query.consistency()? }, format))
}

/// Renders the page. The cursor is also in a header, because JSON lines have no place for it.
pub(super) fn reply(page: &Page, format: Format) -> Reply {
    let (rows, cursor) = (page.rows.iter().map(listed), page.cursor.as_deref());
    let mut reply = match format {
        Format::Json => Reply::json(&Rows { rows: rows.collect(), cursor }),
        Format::Lines => Reply::lines(rows),
    };
    if let Some(Ok(cursor)) = cursor.map(HeaderValue::from_str) {
        reply.headers.insert(header::CURSOR, header::unindexed(cursor));
    }
    reply
}

fn listed(Row { key, value, version }: &Row) -> ListedRow<'_> {
    let (key, value, encoding) = match (str::from_utf8(key), str::from_utf8(value)) {
        (Ok(key), Ok(value)) => (key.into(), value.into(), "text"),
        _ => (STANDARD.encode(key).into(), STANDARD.encode(value).into(), "base64"),
    };
    ListedRow { key, value, encoding, version: *version }
}
