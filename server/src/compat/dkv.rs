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
use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::proxy::Caller;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::metrics::requests::RequestTimer;
use crate::options::Options;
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

/// Handles a put or a get.
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    timer: &mut RequestTimer,
) -> Result<Reply, HttpError> {
    let (state, guard) = (Arc::clone(&guard.state), Arc::new(guard));
    let (call, call_guard) = (state.call(caller, &head.headers)?, Arc::clone(&guard));
    let timeout = call.timeout;
    if head.method.is_safe() {
        timer.set_op("get");
        let get = get(key(head)?)?;
        let found = async move { call_guard.get(call, get).await };
        let found = state.execute(timeout, false, Default::default(), found).await?;
        let Some(row) = found.row else {
            return Ok(Reply::missing_row(NO_ROW, Format::Dkv).private());
        };
        let [key, value] = [row.key, row.value].map(|it| Some(Base64(STANDARD.encode(it))));
        let reply = Reply::json(&DkvRow { key, value }).of_row(found.route.as_ref(), row.version);
        return reply.private().reserve(guard.response_budget(), false);
    }
    timer.set_op("put");
    let (bytes, reservation) =
        body::receive(body, guard.body_budget(), body::Kind::Json, &state.options).await?;
    let DkvRow { key, value } = json::row(&bytes, EXAMPLE)?;
    let field = |text: Option<Base64>, name| decode(text.as_ref().map_or("", |it| &it.0), name);
    let write = put(field(key, "key")?, field(value, "value")?, &state.options)?;
    let written = async move { call_guard.write(call, write).await };
    let (written, _) = state.execute(timeout, true, reservation, written).await?;
    let reply = Reply::json(&DkvDone { message: SUCCESS }).replay(written.replay);
    Ok(reply.of_row(written.route.as_ref(), written.result.version()))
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
    let leader = overview.groups.into_iter().find(|it| it.gid > 0).and_then(|it| it.leader);
    let mut cluster = dkv::Cluster::default();
    for node in overview.nodes {
        let addr = state.options.advertised.get(&node.name).cloned().unwrap_or(node.address);
        let node = dkv::Node { id: node.name, addr };
        match leader.as_ref() == Some(&node.id) {
            true => cluster.leader = Some(node),
            false => drop(cluster.followers.insert(node.id.clone(), node)),
        }
    }
    Ok(dkv::StatusReply { node_id: status.node, cluster: Some(cluster) })
}

/// Renders [`status`] as JSON.
pub(crate) fn show_status(state: &ServerState) -> Result<Reply, HttpError> {
    Ok(Reply::json(&DkvStatus::from(status(state)?)))
}
