//! Serves `/v1/watch`, which streams the changes of a collection.

use std::borrow::Cow;

use api::Author;
use api::service::{WatchMessage, WatchRequest};
use api::watch::{Event, EventKind};
use axum::http::request::Parts;
use serde::Serialize;

use super::fields::{Encoding, JsonRow, key_range};
use super::stream::{self, Framing, Opening};
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::json_segments::splice;
use crate::http::outlet::{self, SEGMENT_BYTES, Segments};
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::request::Request;

/// The query parameters of a watch.
const PARAMETERS: &[&str] =
    &["key", "prefix", "start", "end", "cursor", "previous", "times", "authors", "format"];

/// The optional fields that a watch has requested for its events.
#[derive(Clone, Copy)]
struct Extras {
    previous: bool,
    times: bool,
    authors: bool,
}

/// One message of a watch. Without events, it reports progress.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WatchMessage"))]
pub(crate) struct Message<'m> {
    /// Resumes the watch after this message. For an ordered collection it is a revision.
    cursor: &'m str,
    /// The changes. A version is never split over two messages.
    events: Vec<WatchEvent<'m>>,
    /// The shards of a hashed collection whose changes are delayed, such as `3-9,17`.
    #[serde(skip_serializing_if = "Option::is_none")]
    stalled: Option<String>,
}

/// One change of one row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
enum WatchEvent<'e> {
    /// The row was created or overwritten.
    Put {
        #[serde(flatten)]
        row: JsonRow<'e>,
        /// The row before the change, if there was one and the watch requested it.
        #[serde(skip_serializing_if = "Option::is_none")]
        previous: Option<JsonRow<'e>>,
        /// When it happened, in milliseconds since 1970, if the watch requested times.
        #[serde(skip_serializing_if = "Option::is_none")]
        time_ms: Option<u64>,
        /// The principal that made the change, if that is known and the watch requested authors.
        #[serde(skip_serializing_if = "Option::is_none")]
        author: Option<&'e str>,
    },
    /// The row was deleted.
    Delete {
        /// The row's key.
        key: Cow<'e, str>,
        encoding: Encoding,
        /// The version of the delete.
        version: u64,
        /// What deleted the row.
        #[cfg_attr(test, schemars(extend("enum" = ["client", "ttl", "lease"])))]
        cause: &'static str,
        /// The deleted row, if the watch requested it.
        #[serde(skip_serializing_if = "Option::is_none")]
        previous: Option<JsonRow<'e>>,
        /// When it happened, in milliseconds since 1970, if the watch requested times.
        #[serde(skip_serializing_if = "Option::is_none")]
        time_ms: Option<u64>,
        /// The principal that made the change, if that is known and the watch requested authors.
        #[serde(skip_serializing_if = "Option::is_none")]
        author: Option<&'e str>,
    },
}

/// Handles `GET /v1/watch/C`. An empty parameter other than `key` counts as absent.
pub(crate) async fn watch(request: Request<'_>) -> Result<Reply, HttpError> {
    let collection = request.collection()?;
    let query = request.query(PARAMETERS)?;
    let bound = |name| query.bytes(name).filter(|bound| !bound.is_empty());
    let range = key_range([query.bytes("key"), bound("prefix"), bound("start"), bound("end")])?;
    let cursor = match request.head.headers.get(header::LAST_EVENT_ID).filter(|id| !id.is_empty()) {
        Some(id) => Some(String::from_utf8_lossy(id.as_bytes()).into_owned()),
        None => query.text("cursor")?.filter(|cursor| !cursor.is_empty()).map(str::to_owned),
    };

    let range = range.unwrap_or_default();
    let previous = query.flag("previous")?;
    let authors = query.flag("authors")?;
    let watch = WatchRequest { previous, authors, ..WatchRequest::new(collection, range, cursor) };
    let extras = Extras { previous, times: query.flag("times")?, authors };

    let opening = Opening::new(&request, &query)?;
    let opened = request.run(|guard, call| async move {
        let messages = guard.watch(call, watch).await?;
        opening.reply(messages, move |message, framing| Ok(render(message, extras, framing))).await
    });
    opened.await
}

/// Whether the request is that of an `EventSource`.
pub(crate) fn is_event_source(head: &Parts) -> bool {
    Query::parse(head.uri.query(), PARAMETERS)
        .is_ok_and(|query| stream::is_event_source(head, &query))
}

fn render(message: WatchMessage, extras: Extras, framing: Framing) -> Segments {
    let WatchMessage { cursor, events, stalled } = message;
    let stalled = (!stalled.is_empty()).then(|| stalled.to_string());
    let empty = Message { cursor: &cursor, events: Vec::new(), stalled };
    let events: Segments = Box::new(outlet::each(events, ",", move |change| event(change, extras)));
    splice(framing.message(Some(&cursor), &empty), r#""events":["#, [events])
}

/// Watches share their events, so an event may have a previous row that this one did not request.
fn event(change: &Event, extras: Extras) -> Segments {
    let Event { kind, row, previous, .. } = change;
    let previous = previous.as_ref().filter(|_| extras.previous);
    let time_ms = extras.times.then_some(change.time_ms);
    let author = change.author.as_ref().filter(|_| extras.authors).map(Author::as_str);

    let mut values = Vec::new();
    let mut json_row = |row| {
        if change.bytes() <= SEGMENT_BYTES {
            return JsonRow::from(row);
        }
        let (json, value) = JsonRow::split(row);
        values.push(value);
        json
    };

    let event = match kind {
        EventKind::Put => WatchEvent::Put {
            row: json_row(row),
            previous: previous.map(json_row),
            time_ms,
            author,
        },
        EventKind::Delete(cause) => {
            let encoding = Encoding::for_fields([&row.key]);
            WatchEvent::Delete {
                key: encoding.encode(&row.key),
                encoding,
                version: row.version,
                cause: cause.name(),
                previous: previous.map(json_row),
                time_ms,
                author,
            }
        }
    };
    splice(serde_json::to_vec(&event).expect("an event is plain data"), r#""value":""#, values)
}
