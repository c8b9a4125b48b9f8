//! Serves `/v1/kv`, where a row is a resource and its value is the body.

use std::sync::Arc;

use api::outcome::Value;
use api::row::Lifetime;
use api::service::{Call, ErrorCode, Get, Write, WriteResult};
use api::wire::error::Format;
use api::{Condition, Operation};
use axum::http::header::{CACHE_CONTROL, CONTENT_RANGE, ETAG, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method, StatusCode};
use bytes::Bytes;

use super::list;
use super::precondition::Preconditions;
use crate::call::Access;
use crate::guard::Guard;
use crate::http::body;
use crate::http::bounds::{self, PLAIN};
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::request::Request;

/// Handles `PUT`, `POST` and `DELETE` of a row.
pub(crate) async fn change(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let collection = request.collection()?;
    let call = request.call()?;
    let (operation, lifetime) = operation(&mut request).await?;
    let value_bytes_max = request.state().options.value_bytes_max;
    let checked = bounds::write(collection, operation, value_bytes_max, &PLAIN)?;
    let checked = bounds::with_lifetime(checked, lifetime)?;
    let timeout = call.timeout;
    let guard = Arc::clone(&request.guard);
    let written = async move { write(&guard, call, checked).await };
    let reply = request.execute(timeout, Access::Write, written).await?;
    finish(reply, &request)
}

/// Handles `GET` of a row.
pub(crate) async fn get(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let collection = request.collection()?;
    let call = request.call()?;
    request.set_op("get");
    let query = request.query(&["key", "revision", "consistency"])?;
    let key = row_key(request.rest_of_path(), &query)?;
    let revision = query.number("revision")?;
    let get = Get { collection, key, revision, consistency: query.consistency()? };
    let preconditions = Preconditions::from_headers(&request.head.headers)?;
    let timeout = call.timeout;
    let guard = Arc::clone(&request.guard);
    let found = async move { read(&guard, call, get, &preconditions).await };
    let reply = request.execute(timeout, Access::Read, found).await?;
    finish(reply, &request)
}

/// Handles `GET /v1/kv/C`, which lists rows unless its query names one.
pub(crate) async fn list(mut request: Request<'_>) -> Result<Reply, HttpError> {
    if Query::has(request.head.uri.query(), "key") {
        return get(request).await;
    }

    let collection = request.collection()?;
    let call = request.call()?;
    let listing = list::parse(collection, &mut request)?;
    let preconditions = Preconditions::from_headers(&request.head.headers)?;

    let timeout = call.timeout;
    let guard = Arc::clone(&request.guard);
    let listed = async move { listing.run(&guard, call).await };
    let page = request.execute(timeout, Access::Read, listed).await?;

    let reply = match preconditions.hold_for_untagged() {
        (false, _) => failed(),
        (_, false) => Reply::bare(StatusCode::NOT_MODIFIED),
        (true, true) => page,
    };
    finish(reply, &request)
}

/// A cache must revalidate every time, and a browser must not render a value as a page.
fn finish(reply: Reply, request: &Request<'_>) -> Result<Reply, HttpError> {
    reply
        .with(CACHE_CONTROL, "private, no-cache")
        .with(X_CONTENT_TYPE_OPTIONS, "nosniff")
        .reserve(request.guard.account(), !request.head.method.is_safe())
}

/// Reads the key from the path after the collection's slash, or from the query.
fn row_key(in_path: &str, query: &Query<'_>) -> Result<Bytes, HttpError> {
    let key = match (in_path, query.bytes("key")) {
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
async fn operation(request: &mut Request<'_>) -> Result<(Operation, Lifetime), HttpError> {
    let head = request.head;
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
    request.set_op(op);

    let key = row_key(request.rest_of_path(), &query)?;
    let by = query.signed("by")?;
    let lifetime = query.lifetime()?;

    let condition = Preconditions::from_headers(&head.headers)?.condition();
    if head.method == Method::POST && condition != Condition::Always {
        let text = "If-Match and If-None-Match are for PUT and DELETE: leave them out";
        return Err(HttpError { code: ErrorCode::NotSupported, ..HttpError::bad_request(text) });
    }
    if header::is_encoded(&head.headers) {
        return Err(HttpError::encoded());
    }
    if head.headers.contains_key(CONTENT_RANGE) {
        return Err(HttpError::bad_request("partial writes are not supported: omit Content-Range"));
    }

    let value = request.body(body::Kind::Value).await?;
    let operation = match op {
        "put" => Operation::Put { key, value, condition },
        "delete" if value.is_empty() => Operation::Delete { key, condition },
        "append" if by.is_none() => Operation::append(key, value),
        "increment" if value.is_empty() => Operation::Increment { key, by: by.unwrap_or(1) },
        _ => {
            return Err(HttpError::bad_request(
                "append takes a body, increment takes by=NUMBER, and DELETE takes neither",
            ));
        }
    };
    Ok((operation, lifetime))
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
    Ok(tagged(reply, version).with_found(&found))
}

async fn write(guard: &Guard, call: Call, write: Write) -> Result<Reply, HttpError> {
    let operation = write.operation();
    let lifetime = write.lifetime();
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
    Ok(if computes {
        reply.with_written(&written, shown)
    } else {
        reply.with_row(written.route.as_ref(), version).replay(written.replay)
    })
}

fn value(bytes: Bytes) -> Reply {
    Reply::new("application/octet-stream", bytes)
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
    HttpError::new(StatusCode::PRECONDITION_FAILED, ErrorCode::Mismatch, text)
        .reply(Format::Problem)
}
