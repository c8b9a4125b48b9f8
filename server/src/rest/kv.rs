//! Serves `/v1/kv`, where a row is a resource and its value is the body.

use std::sync::Arc;

use api::budget::Reservation;
use api::outcome::Value;
use api::row::Lifetime;
use api::service::{Call, Get, Write, WriteResult};
use api::wire::error::Format;
use api::{Condition, Operation};
use axum::http::header::{CACHE_CONTROL, CONTENT_RANGE, ETAG, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use bytes::Bytes;

use super::list;
use super::precondition::Preconditions;
use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::bounds::{self, PLAIN};
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::metrics::requests::{MISMATCH, RequestTimer};

const PATH: &str = "/v1/kv/";

/// Handles a request under [`PATH`].
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    timer: &mut RequestTimer,
) -> Result<Reply, HttpError> {
    let (state, guard) = (Arc::clone(&guard.state), Arc::new(guard));
    let place = head.uri.path().strip_prefix(PATH).unwrap_or_default();
    let (collection, key) = place.split_once('/').map_or((place, None), |it| (it.0, Some(it.1)));
    let collection = query::segment(collection, "the collection")?;
    bounds::collection(&collection, "the collection in the path")?;
    let call = state.call(caller, &head.headers)?;
    let (timeout, call_guard) = (call.timeout, Arc::clone(&guard));
    let writes = !head.method.is_safe();
    let reply = if writes {
        let (operation, lifetime, reservation) =
            operation(&guard, (head, body), key, timer).await?;
        let request = bounds::write(collection, operation, state.options.value_bytes_max, &PLAIN)?;
        let request = bounds::with_lifetime(request, lifetime)?;
        let written = async move { write(&call_guard, call, request).await };
        state.execute(timeout, true, reservation, written).await
    } else if key.is_none() && !Query::has(head.uri.query(), "key") {
        let listing = list::request(collection, head, timer)?;
        let preconditions = Preconditions::of(&head.headers)?;
        let listed = async move { listing.run(&call_guard, call).await };
        let listed = state.execute(timeout, false, Reservation::default(), listed).await;
        listed.map(|reply| match preconditions.of_untagged() {
            (false, _) => failed(),
            (_, false) => Reply::bare(StatusCode::NOT_MODIFIED),
            (true, true) => reply,
        })
    } else {
        timer.set_op("get");
        let query = Query::parse(head.uri.query(), &["key", "revision", "consistency"])?;
        let (key, revision) = (row_key(key, &query)?, query.number("revision")?);
        let get = Get { collection, key, revision, consistency: query.consistency()? };
        let preconditions = Preconditions::of(&head.headers)?;
        let found = async move { read(&call_guard, call, get, &preconditions).await };
        state.execute(timeout, false, Reservation::default(), found).await
    };
    // A cache must revalidate every time, and a browser must not render a value as a page.
    let reply =
        reply?.with(CACHE_CONTROL, "private, no-cache").with(X_CONTENT_TYPE_OPTIONS, "nosniff");
    reply.reserve(guard.response_budget(), writes)
}

/// Reads the key from the path after the collection's slash, or from the query.
fn row_key(in_path: Option<&str>, query: &Query<'_>) -> Result<Bytes, HttpError> {
    let key = match (in_path.unwrap_or_default(), query.bytes("key")) {
        ("", key) => key.unwrap_or_default(),
        (key, None) => query::path(key, "the key")?.into(),
        (_, Some(_)) => {
            return Err(HttpError::bad_request("path and query both name a key: give one"));
        }
    };
    if key.is_empty() {
        let text = "the key is missing: give it after the collection's slash, or as ?key=; \
                    to list rows, omit the slash";
        return Err(HttpError::bad_request(text));
    }
    bounds::key(key.len(), "the key")?;
    Ok(key)
}

/// Parses a write request into its operation, and the row's lifetime.
async fn operation(
    guard: &Guard,
    (head, body): (&Parts, RequestBody),
    key: Option<&str>,
    timer: &mut RequestTimer,
) -> Result<(Operation, Lifetime, Reservation), HttpError> {
    let known: &[_] = match head.method {
        Method::POST => &["key", "op", "by", "ttl_ms", "lease"],
        Method::PUT => &["key", "ttl_ms", "lease"],
        _ => &["key"],
    };
    let query = Query::parse(head.uri.query(), known)?;
    let op = match (&head.method, query.text("op")?) {
        (&Method::PUT, _) => "put",
        (&Method::DELETE, _) => "delete",
        (_, Some("append")) => "append",
        (_, Some("increment")) => "increment",
        _ => {
            return Err(HttpError::bad_request("POST takes op=append or op=increment; PUT writes"));
        }
    };
    timer.set_op(op);
    let (key, by, lifetime) = (row_key(key, &query)?, query.signed("by")?, query.lifetime()?);
    let condition = Preconditions::of(&head.headers)?.condition();
    if head.method == Method::POST && condition != Condition::Always {
        let text = "If-Match and If-None-Match are for PUT and DELETE: leave them out";
        return Err(HttpError { code: "not_supported", ..HttpError::bad_request(text) });
    }
    if header::is_encoded(&head.headers) {
        return Err(HttpError::encoded());
    }
    if head.headers.contains_key(CONTENT_RANGE) {
        return Err(HttpError::bad_request("partial writes are not supported: omit Content-Range"));
    }
    let options = &guard.state.options;
    let (value, reservation) =
        body::receive(body, guard.body_budget(), body::Kind::Value, options).await?;
    let operation = match op {
        "put" => Operation::Put { key, value, condition },
        "delete" => Operation::Delete { key, condition },
        "append" if by.is_none() => Operation::append(key, value),
        "increment" if value.is_empty() => Operation::Increment { key, by: by.unwrap_or(1) },
        _ => {
            return Err(HttpError::bad_request(
                "append takes a body and increment takes by=NUMBER",
            ));
        }
    };
    Ok((operation, lifetime, reservation))
}

async fn read(
    guard: &Guard,
    call: Call,
    get: Get,
    preconditions: &Preconditions,
) -> Result<Reply, HttpError> {
    let is_sent = |version| preconditions.matches(version) && preconditions.none_matches(version);
    let found = guard.get_if(call, get, is_sent).await?;
    let version = found.row.as_ref().map_or(0, |row| row.version);
    let reply = match &found.row {
        None => no_row(),
        Some(_) if !preconditions.matches(version) => failed(),
        Some(_) if !preconditions.none_matches(version) => Reply::bare(StatusCode::NOT_MODIFIED),
        Some(row) => value(row.value.clone()),
    };
    Ok(tagged(reply, version).of_found(&found))
}

async fn write(guard: &Guard, call: Call, write: Write) -> Result<Reply, HttpError> {
    let (operation, lifetime) = (write.operation(), write.lifetime());
    let creates = operation.condition() == Some(&Condition::Absent);
    let computes = matches!(operation, Operation::Append { .. } | Operation::Increment { .. });
    let (written, shown) = guard.write(call, write).await?;
    let version = written.result.version();
    let reply = match &written.result {
        WriteResult::Mismatch { .. } => tagged(failed(), version),
        WriteResult::NotFound => no_row(),
        WriteResult::Deleted { .. } => Reply::bare(StatusCode::NO_CONTENT),
        WriteResult::Stored { .. } if creates => tagged(Reply::bare(StatusCode::CREATED), version),
        WriteResult::Stored { value: Value::Bytes(new), .. } => tagged(value(new.clone()), version),
        WriteResult::Stored { .. } | WriteResult::Unchanged { .. } => {
            tagged(Reply::bare(StatusCode::NO_CONTENT), version)
        }
    };
    let reply = reply.echo(lifetime, &written.result);
    Ok(match computes {
        true => reply.of_write(&written, shown),
        false => reply.of_row(written.route.as_ref(), version).replay(written.replay),
    })
}

fn value(bytes: Bytes) -> Reply {
    Reply::of("application/octet-stream", bytes)
}

/// Adds the `ETag` of this version, if there is a row.
fn tagged(mut reply: Reply, version: u64) -> Reply {
    if let Ok(tag) = HeaderValue::try_from(format!("\"{version}\"")).map(header::unindexed)
        && version > 0
    {
        reply.headers.insert(ETAG, tag);
    }
    reply
}

fn no_row() -> Reply {
    Reply::missing_row("there is no such row", Format::Problem)
}

fn failed() -> Reply {
    let text = "If-Match or If-None-Match does not hold; ETag has the row's version, if it exists";
    HttpError::new(StatusCode::PRECONDITION_FAILED, MISMATCH, text).reply(Format::Problem)
}
