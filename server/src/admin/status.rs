//! Serves the node's status and the limits that it enforces.

use api::limits;
use api::status::{Diagnostics, Status};
use serde::Serialize;

use crate::clock;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::options::{HEADER_BYTES_MAX, Options, STREAMS_MAX};
use crate::request::Request;
use crate::state::ServerState;

/// `GET /v1/status`.
pub(crate) async fn status(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&FullStatus::from_state(request.state())))
}

/// One node's view of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Status"))]
pub(crate) struct FullStatus {
    #[serde(flatten)]
    pub(super) status: Status,
    #[serde(flatten)]
    pub(super) diagnostics: Diagnostics,
}

impl FullStatus {
    pub(super) fn from_state(state: &ServerState) -> Self {
        let status = Status { auth: Some(state.auth_status()), ..state.service.status() };
        let mut diagnostics = state.service.diagnostics();
        diagnostics.release = Some(env!("CARGO_PKG_VERSION").to_owned());
        diagnostics.unoptimized = state.options.is_unoptimized;
        diagnostics.encrypts_backups = !state.options.backup_recipients.is_empty();
        diagnostics.config_edits = state.config_edits.borrow().clone();
        diagnostics.etcd_ports = state.etcd_ports.lock().clone();
        diagnostics.expiring_certificates = state.expiries.expiring(clock::now_ms());
        state.plaintext.report(&mut diagnostics);
        Self { status, diagnostics }
    }
}

/// `GET /v1/limits`.
pub(crate) async fn limits(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&Limits::from_options(&request.state().options)))
}

/// The limits that this node enforces. Every field is an unsigned integer.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NodeLimits"))]
#[cfg_attr(test, schemars(extend("additionalProperties" = {"type": "integer", "minimum": 0})))]
pub(crate) struct Limits {
    /// The longest key.
    key_bytes_max: usize,
    /// The largest value.
    value_bytes_max: usize,
    /// The longest collection name.
    collection_name_bytes_max: usize,
    /// The most collections in the cluster.
    collections_max: usize,
    /// The longest `Idempotency-Key`.
    idempotency_key_bytes_max: usize,
    /// How long the cluster remembers an `Idempotency-Key`.
    idempotency_key_ttl_ms: u128,
    /// The deepest nesting in a `/command` body.
    json_depth_max: usize,
    /// The largest JSON request body.
    body_bytes_max: usize,
    /// The memory for all request bodies at once.
    body_bytes_in_flight_max: usize,
    /// The total size of a request's headers.
    header_bytes_max: usize,
    /// The rows in a page, if the request sets no limit.
    range_rows_default: usize,
    /// The most rows in a page.
    range_rows_max: usize,
    /// The size at which a page is full.
    range_bytes_max: usize,
    /// The longest time that a request may take.
    request_timeout_ms: u128,
    /// The most concurrent requests.
    requests_max: usize,
    /// The most open connections.
    connections_max: usize,
    /// The most open connections from one address.
    connections_per_peer_max: usize,
    /// The most concurrent requests on one HTTP/2 connection.
    http2_streams_max: u32,
}

impl Limits {
    fn from_options(options: &Options) -> Self {
        Self {
            key_bytes_max: limits::KEY_BYTES_MAX,
            value_bytes_max: options.value_bytes_max,
            collection_name_bytes_max: limits::COLLECTION_NAME_BYTES_MAX,
            collections_max: limits::COLLECTIONS_MAX,
            idempotency_key_bytes_max: limits::IDEMPOTENCY_KEY_BYTES_MAX,
            idempotency_key_ttl_ms: limits::CLIENT_ID_TTL.as_millis(),
            json_depth_max: limits::JSON_DEPTH_MAX,
            body_bytes_max: options.body_bytes_max(),
            body_bytes_in_flight_max: options.memory.requests.capacity(),
            header_bytes_max: HEADER_BYTES_MAX,
            range_rows_default: limits::RANGE_ROWS_DEFAULT,
            range_rows_max: limits::RANGE_ROWS_MAX,
            range_bytes_max: limits::RANGE_BYTES_MAX,
            request_timeout_ms: options.request_timeout.as_millis(),
            requests_max: options.requests_max,
            connections_max: options.connections_max,
            connections_per_peer_max: options.connections_per_peer_max,
            http2_streams_max: STREAMS_MAX,
        }
    }
}
