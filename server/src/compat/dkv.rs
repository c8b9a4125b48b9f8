//! Serves dkv's REST routes under `/v0`, and holds what they share with its gRPC methods.
//!
//! Both use the messages of `api/proto/dkv.proto`. In JSON, bytes are base64.

pub(crate) mod bodies;
mod grpc;

use std::sync::Arc;

use api::service::{Consistency, Get, Write};
use api::wire::dkv;
use api::wire::error::Format;
use api::{Condition, Operation, Unavailable};
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;

use self::bodies::{Base64, DkvDone, DkvRow, DkvStatus};
use crate::call::Access;
use crate::http::body;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::options::Options;
use crate::request::Request;
use crate::state::ServerState;

/// The prefix of dkv's REST routes.
pub(crate) const PATH: &str = "/v0/";

/// The message in the response to a put.
const SUCCESS: &str = "success";

/// The error message for a missing row.
const NO_ROW: &str = "key is not found in the DB";

/// The collection that holds dkv's rows.
const COLLECTION: &str = "dkv";

const EXAMPLE: &str = r#"{"key":"aGVsbG8=","value":"d29ybGQ="}"#;

/// Handles `GET /v0/kv/key`.
pub(crate) async fn read(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let call = request.call()?;
    request.set_op("get");
    let get = get(key(request.head)?)?;
    let timeout = call.timeout;
    let guard = Arc::clone(&request.guard);
    let found =
        request.execute(timeout, Access::Read, async move { guard.get(call, get).await }).await?;
    let Some(row) = found.row else {
        return Ok(Reply::missing_row(NO_ROW, Format::Dkv).private());
    };
    let [key, value] = [row.key, row.value].map(|bytes| Some(Base64(STANDARD.encode(bytes))));
    let reply = Reply::json(&DkvRow { key, value }).with_row(found.route.as_ref(), row.version);
    reply.private().reserve(request.guard.account(), false)
}

/// Handles `POST /v0/kv`.
pub(crate) async fn write(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let call = request.call()?;
    request.set_op("put");
    request.query(&[])?;
    let DkvRow { key, value } = json::row(&request.body(body::Kind::Json).await?, EXAMPLE)?;
    let field = |text: Option<Base64>, name| decode(text.as_ref().map_or("", |text| &text.0), name);
    let write = put(field(key, "key")?, field(value, "value")?, &request.state().options)?;
    let timeout = call.timeout;
    let guard = Arc::clone(&request.guard);
    let written = async move { guard.write(call, write).await };
    let (written, _) = request.execute(timeout, Access::Write, written).await?;
    let reply = Reply::json(&DkvDone { message: SUCCESS }).replay(written.replay);
    Ok(reply.with_row(written.route.as_ref(), written.result.version()))
}

/// Reads the key from the rest of the path, including slashes, or from the query.
fn key(head: &Parts) -> Result<Bytes, HttpError> {
    let query = Query::parse(head.uri.query(), &["key"])?;
    match (head.uri.path().strip_prefix("/v0/kv/key/").unwrap_or_default(), query.text("key")?) {
        // Query decoding has turned each plus into a space.
        ("", key) => decode(&key.unwrap_or_default().replace(' ', "+"), "key"),
        (key, None) => decode(&query::segment(key, "the key")?, "key"),
        (_, Some(_)) => Err(HttpError::bad_request("path and query both name a key: give one")),
    }
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
fn decode(text: &str, field: &str) -> Result<Bytes, HttpError> {
    let text = text.replace('-', "+").replace('_', "/").replace(['\r', '\n'], "");
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).map(Bytes::from).map_err(|error| {
        let text = format!("type mismatch, parameter: {field}, invalid base64: {error}");
        HttpError::bad_request(text)
    })
}

fn put(key: Bytes, value: Bytes, options: &Options) -> Result<Write, HttpError> {
    let operation = Operation::Put { key, value, condition: Condition::Always };
    bounds::write(COLLECTION.to_owned(), operation, options.value_bytes_max, &bounds::PLAIN)
}

fn get(key: Bytes) -> Result<Get, HttpError> {
    bounds::row_key(&key, "key")?;
    Ok(Get {
        collection: COLLECTION.to_owned(),
        key,
        revision: None,
        consistency: Consistency::Linearizable,
    })
}

/// Returns the leader of the first data group, and all other nodes as followers.
fn status(state: &ServerState) -> Result<dkv::StatusReply, HttpError> {
    let status = state.service.status();
    let reason = status.reason.unwrap_or_default();
    let not_ready = || HttpError::from_service(&Unavailable::NotReady { reason }.into(), false);
    let overview = status.cluster.ok_or_else(not_ready)?;
    let leader =
        overview.groups.into_iter().find(|group| group.gid > 0).and_then(|group| group.leader);
    let mut cluster = dkv::Cluster::default();
    for node in overview.nodes {
        let addr = state.options.advertised.get(&node.name).cloned().unwrap_or(node.address);
        let node = dkv::Node { id: node.name, addr };
        if leader.as_ref() == Some(&node.id) {
            cluster.leader = Some(node);
        } else {
            cluster.followers.insert(node.id.clone(), node);
        }
    }
    Ok(dkv::StatusReply { node_id: status.node, cluster: Some(cluster) })
}

/// Handles `GET /v0/cluster/status`.
pub(crate) async fn show_status(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&DkvStatus::from(status(request.state())?)))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_dkv_keys() {
        let seeds = ["/aGVsbG8=", "/-_-_", "?key=a+%2Fb"];
        let words = ["%", "%0A", "=", "?key=", "/"];
        let target = Target::new("dkv keys", seeds).words(words);
        target.memory(|bytes| 8 * bytes + 4096).run(|input| {
            let Ok(text) = str::from_utf8(input.bytes) else { return Taken::refused("no text") };
            let Ok(request) = axum::http::Request::get(format!("/v0/kv/key{text}")).body(()) else {
                return Taken::refused("no URI");
            };
            let (head, ()) = request.into_parts();
            match input.decode(|_| key(&head)) {
                Ok(key) => {
                    assert_eq!(decode(&STANDARD.encode(&key), "key"), Ok(key));
                    Taken::Read
                }
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
