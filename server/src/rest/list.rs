//! Lists or counts rows by key, and renders a page as JSON or JSON lines.

use std::borrow::Cow;

use api::listing::Projection;
use api::service::{Bounds, Call, Count, Counted, Page, Range, Scan};
use api::wire::headers::quality;
use axum::http::HeaderValue;
use bytes::Bytes;
use serde::Serialize;

use super::fields::{Encoding, JsonRow};
use crate::guard::Guard;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::reply::{JSON_LINES, Reply};
use crate::request::Request;

/// A request for many rows.
pub(super) enum Listing {
    Page(Scan, PageFormat),
    Count(Count),
}

/// The format of a page.
#[derive(Clone, Copy)]
pub(super) enum PageFormat {
    Json,
    Lines,
}

/// A page of rows in key order, or their count.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Page"))]
pub(crate) struct Rows<'r> {
    /// The rows. They are absent only with `count=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows: Option<Vec<JsonRow<'r>>>,
    /// The common prefixes, in order. They are present only with a `delimiter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    prefixes: Option<Vec<CommonPrefix<'r>>>,
    /// The cursor for the next page. It is absent after the last row.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'r str>,
    /// The number of rows in the range, with `count=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    /// The revision that was read, in an ordered collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
}

/// The start that one or more keys share, up to and including the delimiter.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CommonPrefix<'p> {
    /// The prefix, from the first byte of the keys.
    prefix: Cow<'p, str>,
    encoding: Encoding,
}

impl<'p> From<&'p Bytes> for CommonPrefix<'p> {
    fn from(prefix: &'p Bytes) -> Self {
        let encoding = Encoding::for_fields([prefix]);
        Self { prefix: encoding.encode(prefix), encoding }
    }
}

/// One line of a page in JSON lines.
#[derive(Serialize)]
#[serde(untagged)]
enum Line<'l> {
    Row(JsonRow<'l>),
    Prefix(CommonPrefix<'l>),
}

const PARAMETERS: [&str; 11] = [
    "prefix",
    "start",
    "end",
    "delimiter",
    "keys_only",
    "limit",
    "cursor",
    "consistency",
    "format",
    "revision",
    "count",
];

/// Parses the query. An empty parameter counts as absent, unless it is a flag.
pub(super) fn parse(collection: String, request: &mut Request<'_>) -> Result<Listing, HttpError> {
    request.set_op("range");
    let query = request.query(&PARAMETERS)?;
    let key = |name| {
        let key = query.bytes(name).unwrap_or_default();
        bounds::key(key.len(), name).map(|()| key)
    };
    let text = |name| query.text(name).map(|text| text.filter(|text| !text.is_empty()));
    let number = |name| if text(name)?.is_some() { query.number(name) } else { Ok(None) };

    let end = Some(key("end")?).filter(|end| !end.is_empty());
    let keys = Bounds { start: key("start")?, end, prefix: key("prefix")? };
    let revision = number("revision")?;
    let consistency = query.consistency()?;
    let delimiter = query.bytes("delimiter").unwrap_or_default();
    let projection = bounds::projection(&keys.prefix, delimiter, query.flag("keys_only")?)?;

    if query.flag("count")? {
        request.set_op("count");
        if text("limit")?.or(text("cursor")?).or(text("format")?).is_some() {
            let text = "count takes no limit, cursor or format: leave them out";
            return Err(HttpError::bad_request(text));
        }
        if projection != Projection::default() {
            let text = "count takes no delimiter or keys_only: leave them out";
            return Err(HttpError::bad_request(text));
        }
        let range = (&keys).into();
        return Ok(Listing::Count(Count { collection, range, revision, consistency }));
    }

    let limit = bounds::rows(number("limit")?, "limit")?;
    let range = Range::Keys(keys);
    let cursor = text("cursor")?.map(str::to_owned);
    let weight = |media_type| quality(&request.head.headers, media_type);
    let lines = weight(JSON_LINES).max(weight("application/jsonl"));
    let format = match text("format")? {
        None if lines > 0 && lines >= weight("application/json") => PageFormat::Lines,
        None | Some("json") => PageFormat::Json,
        Some("ndjson" | "jsonl") => PageFormat::Lines,
        Some(_) => return Err(HttpError::bad_request("format is unknown: give json or ndjson")),
    };

    let scan = Scan { collection, range, projection, limit, cursor, revision, consistency };
    Ok(Listing::Page(scan, format))
}

impl Listing {
    /// Reads the page or the count, and renders it.
    pub(super) async fn run(self, guard: &Guard, call: Call) -> Result<Reply, HttpError> {
        match self {
            Self::Page(scan, format) => {
                let projection = scan.projection.clone();
                Ok(reply(guard.scan(call, scan).await?, &projection, format))
            }
            Self::Count(count) => {
                let Counted { rows, revision } = guard.count(call, count).await?;
                Ok(Reply::json(&Rows { count: Some(rows), revision, ..Rows::default() }))
            }
        }
    }
}

/// Renders a page. The cursor and the revision are also in headers, because JSON lines have no
/// place for them.
fn reply(mut page: Page, projection: &Projection, format: PageFormat) -> Reply {
    let taken = page.take_prefixes(projection);
    let rows = page.rows.iter().map(JsonRow::from);
    let prefixes = taken.iter().map(CommonPrefix::from);
    let cursor = page.cursor.as_deref();
    let revision = page.revision;
    let mut reply = match format {
        PageFormat::Json => {
            let prefixes = projection.delimiter.is_some().then(|| prefixes.collect());
            let rows = Some(rows.collect());
            Reply::json(&Rows { rows, prefixes, cursor, count: None, revision })
        }
        PageFormat::Lines => Reply::lines(prefixes.map(Line::Prefix).chain(rows.map(Line::Row))),
    };
    if let Some(Ok(cursor)) = cursor.map(HeaderValue::from_str) {
        reply.headers.insert(header::CURSOR, header::unindexed(cursor));
    }
    reply.with_number(header::REVISION, revision)
}
