//! Serves Ravel's `/put`, `/get` and `/delete`. A row stores its value's JSON text verbatim.

use api::service::{Call, Consistency, ErrorCode, Get, RequestError};
use api::wire::error::Format;
use api::{Condition, Operation};
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::call::Access;
use crate::guard::Guard;
use crate::http::body;
use crate::http::bounds::{self, FieldNames, PLAIN};
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::request::Request;

/// The collection that holds Ravel's rows.
const COLLECTION: &str = "ravel";

const EXAMPLE: &str = r#"{"key":"the_answer","val":42}"#;

/// A row in Ravel's format. In requests, field names may also be capitalized.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, schemars(!default))]
pub(crate) struct RavelRow {
    /// The row's key.
    #[serde(alias = "Key")]
    #[cfg_attr(test, schemars(length(min = 1)))]
    key: String,
    /// The row's value, which may be any JSON. A read or delete ignores it.
    #[serde(alias = "Val", deserialize_with = "even_null")]
    #[cfg_attr(test, schemars(with = "Option<serde_json::Value>"))]
    val: Option<Box<RawValue>>,
    /// Another name for `val`, in requests only.
    #[serde(alias = "Value", deserialize_with = "even_null", skip_serializing)]
    #[cfg_attr(test, schemars(with = "Option<serde_json::Value>"))]
    value: Option<Box<RawValue>>,
}

/// Ravel's response to a write.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RavelDone {
    /// Always `ok`.
    msg: &'static str,
}

fn even_null<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(json).map(Some)
}

/// Handles `GET /`.
pub(crate) async fn greeting(_: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&"rdb serves /command, /v1/kv, and Ravel's /put, /get and /delete"))
}

/// Handles `/put`.
pub(crate) async fn put(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.set_op("put");
    let row = parse(request.head, &request.body(body::Kind::Json).await?)?;
    let value = row.value()?;
    write(request, Operation::Put { key: row.key.into(), value, condition: Condition::Always })
        .await
}

/// Handles `/get`.
pub(crate) async fn get(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.set_op("get");
    let row = parse(request.head, &request.body(body::Kind::Json).await?)?;
    request
        .run_as(Access::Read, |guard, call| async move { read(&guard, call, &row.key).await })
        .await
}

/// Handles `/delete`.
pub(crate) async fn delete(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.set_op("delete");
    let row = parse(request.head, &request.body(body::Kind::Json).await?)?;
    write(request, Operation::Delete { key: row.key.into(), condition: Condition::Always }).await
}

/// Parses the body, whatever its `Content-Type`. The key is in the body or in the query.
fn parse(head: &Parts, body: &[u8]) -> Result<RavelRow, HttpError> {
    let mut row: RavelRow = json::row(body, EXAMPLE)?;
    match Query::parse(head.uri.query(), &["key"])?.text("key")? {
        Some(key) if row.key.is_empty() => key.clone_into(&mut row.key),
        Some(key) if key != row.key => {
            return Err(HttpError::bad_request("body and query name different keys: give one"));
        }
        Some(_) | None => {}
    }
    if row.key.is_empty() {
        return Err(json::wrong("key is missing or empty", EXAMPLE));
    }
    bounds::key(row.key.len(), "key")?;
    Ok(row)
}

impl RavelRow {
    fn value(&self) -> Result<Bytes, HttpError> {
        let [val, value] =
            [&self.val, &self.value].map(|field| field.as_deref().map(RawValue::get));
        if val.zip(value).is_some_and(|(val, value)| val != value) {
            return Err(HttpError::bad_request("val and value differ: give one of them"));
        }
        let text = val.or(value).ok_or_else(|| json::wrong("val is missing", EXAMPLE))?;
        Ok(Bytes::copy_from_slice(text.as_bytes()))
    }
}

async fn write(request: Request<'_>, operation: Operation) -> Result<Reply, HttpError> {
    let limit = request.state().options.value_bytes_max;
    let names = FieldNames { value: "val", ..PLAIN };
    let write = bounds::write(COLLECTION.to_owned(), operation, limit, &names)?;
    let written = request.run(|guard, call| async move {
        let (written, _) = guard.write(call, write).await?;
        let reply = Reply::json(&RavelDone { msg: "ok" }).replay(written.replay);
        Ok(reply.with_row(written.route.as_ref(), written.result.version()))
    });
    written.await
}

async fn read(guard: &Guard, call: Call, key: &str) -> Result<Reply, HttpError> {
    let collection = COLLECTION.to_owned();
    let consistency = Consistency::Linearizable;
    let found = guard
        .get(call, Get { collection, key: key.to_owned().into(), revision: None, consistency })
        .await?;
    // Other APIs treat a cluster without groups as empty. Ravel's users wait for the first group.
    if found.route.is_none() && !guard.state.service.has_groups() {
        return Err(HttpError::from_service(&RequestError::NoGroups, false));
    }
    let Some(row) = found.row else {
        return Ok(Reply::missing_row("Key not found", Format::Ravel));
    };
    let val = serde_json::from_slice(&row.value).map_err(|_| {
        let text = format!("the value is not JSON; read it at /v1/kv/{COLLECTION}, or replace it");
        HttpError::new(StatusCode::CONFLICT, ErrorCode::NotJson, text)
    })?;
    let body = RavelRow { key: key.to_owned(), val: Some(val), value: None };
    Ok(Reply::json(&body).with_row(found.route.as_ref(), row.version))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_ravel_rows() {
        let seeds = [EXAMPLE, r#"{"Key":"k","Value":{"a":[1.0,null]}}"#];
        let long = "x".repeat(2000);
        let words = ["{", "}", "[", "]", ":", ",", "\"", "\\", "{},", "0,", "null", "-1", &long];
        let (head, ()) = axum::http::Request::new(()).into_parts();
        let target = Target::new("ravel rows", seeds).words(words);
        target.memory(|bytes| 16 * bytes + (64 << 10)).run(|input| {
            match input.decode(|body| parse(&head, body)?.value()) {
                Ok(value) => {
                    assert!(serde_json::from_slice::<&RawValue>(&value).is_ok());
                    Taken::Read
                }
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
