//! Reads each node's own view of the cluster.
//!
//! The results are not merged, because the differences between nodes are what reveals a partition
//! or a lagging replica. A proxy returns the status of whichever node it picks.

mod relayed;

pub use api::status::{
    AuthStatus, BeforeAuth, Diagnostics, ELECTIONS_WINDOW, ExpiringCertificate, GroupStatus,
    NodeStatus, PeerLatency, ReplicaState, ReplicaStatus, SnapshotStatus, Status, StorageStatus,
};

use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use crate::attempt::{Failed, Received, parse_error, wrong_status};
use crate::error::Error;
use crate::handle::Client;
use crate::response::json;

const PATH: &str = "/v1/status";

/// One endpoint's result from [`Client::diagnose`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// The node's status, or the reason why the request failed.
    pub status: Result<Status, Error>,
}

impl Client {
    /// Returns the status of every endpoint, with the node's diagnostics.
    ///
    /// All endpoints are queried concurrently and without retries. Returns one result per
    /// endpoint, in the order of [`Builder::endpoints`](crate::Builder::endpoints). An endpoint
    /// that does not respond has an error in [`Seen::status`].
    ///
    /// The diagnostics are empty if the endpoint returns no status.
    pub async fn diagnose(&self) -> Vec<(Seen, Diagnostics)> {
        let responses = self.shared.broadcast_path(Method::GET, PATH, parse).await;
        let all = responses.map(|(endpoint, body)| match body.and_then(split) {
            Ok((status, diagnostics)) => (Seen { endpoint, status: Ok(status) }, diagnostics),
            Err(error) => (Seen { endpoint, status: Err(error) }, Diagnostics::default()),
        });
        all.collect()
    }
}

/// Parses the body of a successful response.
fn parse(response: Received) -> Result<Result<Value, Error>, Failed> {
    let Received { status, headers, body, .. } = response;
    match status {
        StatusCode::OK => Ok(json(&body)),
        _ if headers.contains_key("rdb-error") => Err(parse_error(status, &headers, &body)),
        _ => Ok(Err(wrong_status(status).into_error(false))),
    }
}

/// Reads both types from one object. `#[serde(flatten)]` cannot do that, because it does not
/// convert the keys of [`Diagnostics::recent_elections`] to numbers.
fn split(body: Value) -> Result<(Status, Diagnostics), Error> {
    let garbled = |error: serde_json::Error| Error::Garbled { message: error.to_string() };
    let diagnostics = Diagnostics::deserialize(&body).map_err(garbled)?;
    Ok((Status::deserialize(body).map_err(garbled)?, diagnostics))
}
