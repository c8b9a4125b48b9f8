//! Sends an endless stream of messages as server-sent events or as JSON lines.
//!
//! The response starts with the first message, so an earlier error is an ordinary response. A later
//! error is the stream's last message. The exception is [`retry_reply`].
//!
//! # Limits
//!
//! The next message is fetched only when the peer has taken the previous one ([`Outlet`]).

use api::wire::error::Format;
use axum::body::Body;
use axum::http::Method;
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::call::WatchPermit;
use crate::guard::Guarded;
use crate::http::error::{HttpError, grpc_code};
use crate::http::outlet::{Chunking, Outlet, Segments, until_error, whole};
use crate::http::query::Query;
use crate::http::reply::{JSON_LINES, Reply};
use crate::http::{header, relayed};
use crate::request::Request;

const EVENT_STREAM: &str = "text/event-stream";

/// How messages are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    Events,
    Lines,
}

impl Framing {
    fn from_query(query: &Query<'_>) -> Result<Self, HttpError> {
        match query.text("format")? {
            None | Some("" | "sse") => Ok(Self::Events),
            Some("ndjson" | "jsonl") => Ok(Self::Lines),
            Some(_) => Err(HttpError::bad_request("format is unknown: give sse or ndjson")),
        }
    }

    /// Frames a message. A browser sends the last `id` back when it reconnects.
    pub(super) fn message(self, id: Option<&str>, message: &impl Serialize) -> Vec<u8> {
        let (start, end) = match (self, id) {
            (Self::Events, Some(id)) => (format!("id: {id}\ndata: "), "\n\n"),
            (Self::Events, None) => ("data: ".to_owned(), "\n\n"),
            (Self::Lines, _) => (String::new(), "\n"),
        };
        let mut bytes = start.into_bytes();
        serde_json::to_writer(&mut bytes, message).expect("a message is plain data");
        bytes.extend_from_slice(end.as_bytes());
        bytes
    }

    fn error(self, error: &HttpError) -> String {
        let (_, problem) = Format::Problem.render(&error.problem(), grpc_code(error));
        match self {
            Self::Events => format!("event: error\ndata: {problem}\n\n"),
            Self::Lines => format!("{{\"error\":{problem}}}\n"),
        }
    }

    fn media_type(self) -> &'static str {
        match self {
            Self::Events => EVENT_STREAM,
            Self::Lines => JSON_LINES,
        }
    }
}

/// Whether a request for a stream opens server-sent events as an `EventSource` does.
pub(super) fn is_event_source(head: &Parts, query: &Query<'_>) -> bool {
    let accepts_events = || head.headers.get(ACCEPT).is_some_and(|accept| accept == EVENT_STREAM);
    Framing::from_query(query) == Ok(Framing::Events)
        && head.method == Method::GET
        && (accepts_events() || head.headers.contains_key(header::LAST_EVENT_ID))
}

/// Sends a retryable error as a stream that ends at once. An `EventSource` reconnects after that,
/// but gives up after any status other than 200.
pub(crate) fn retry_reply(error: &HttpError, head: &Parts) -> Reply {
    // By the HTML standard, a stream whose first event has no id resets the client's cursor.
    let cursor = head.headers.get(header::LAST_EVENT_ID).and_then(|id| id.to_str().ok());
    let id = cursor.map(|cursor| format!("id: {cursor}\n")).unwrap_or_default();
    let body = id + &Framing::Events.error(error);
    Reply::new(EVENT_STREAM, body).with(header::ERROR, error.code.as_str()).private()
}

/// A stream that has been admitted, but has no messages yet.
pub(super) struct Opening {
    framing: Framing,
    outlet: Outlet,
    permit: WatchPermit,
}

impl Opening {
    /// Reads the parameter `format`, and admits the stream.
    pub(super) fn new(request: &Request<'_>, query: &Query<'_>) -> Result<Self, HttpError> {
        let framing = Framing::from_query(query)?;
        if request.context.is_relayed && request.head.method != Method::HEAD {
            return Err(relayed::no_streams());
        }
        let outlet = request.guard.outlet();
        Ok(Self { framing, outlet, permit: request.guard.state.admit_watch(request.guard.pool)? })
    }

    /// Waits for the first message, and returns the response that streams all of them.
    pub(super) async fn reply<T: Send + 'static>(
        self,
        mut messages: Guarded<T>,
        render: impl Fn(T, Framing) -> Result<Segments, HttpError> + Send + 'static,
    ) -> Result<Reply, HttpError> {
        let Self { framing, outlet, permit } = self;
        let first = messages.next().await.transpose()?;
        let rendered = stream::iter(first.map(Ok)).chain(messages).map(move |message| {
            let _open = &permit;
            render(message?, framing)
        });
        let messages = until_error(rendered.boxed()).map(move |message| {
            Ok::<_, HttpError>(message.unwrap_or_else(|error| whole(framing.error(&error))))
        });
        let chunks = outlet.chunks(messages.boxed(), Chunking::Joined);
        let body = Body::from_stream(chunks.map_err(|error| error.text));
        Ok(Reply::endless(framing.media_type(), body))
    }
}
