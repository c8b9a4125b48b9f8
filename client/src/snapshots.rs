//! Requests snapshots from the node behind each endpoint.
//!
//! A proxy passes the request to one node only, and the response names that node. A node responds
//! before it takes the snapshots. A snapshot is complete once the node's [status](crate::status)
//! shows one with at least the [`Goal::index`] of its group.

pub use api::snapshot::{Goal, SnapshotRequested};
use http::{Method, StatusCode};

use crate::attempt::parse_error;
use crate::error::Error;
use crate::handle::Client;
use crate::response::json;

/// One endpoint's result from [`Client::ask_snapshots`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// The snapshots that the node will take, or the reason why the request failed.
    pub noted: Result<SnapshotRequested, Error>,
}

impl Client {
    /// Requests that each endpoint's node take a snapshot of each of its replicas.
    ///
    /// All endpoints are contacted concurrently and without retries. Returns one result per
    /// endpoint, in the order of [`Builder::endpoints`](crate::Builder::endpoints). Repeating the
    /// call is safe, and costs nothing if no entry was applied in between.
    pub async fn ask_snapshots(&self) -> Vec<Asked> {
        let all = self.shared.broadcast_path(Method::POST, "/v1/snapshots", |response| {
            match response.status {
                StatusCode::ACCEPTED => Ok(json(&response.body)),
                status => Err(parse_error(status, &response.headers, &response.body)),
            }
        });
        all.await.map(|(endpoint, noted)| Asked { endpoint, noted }).collect()
    }
}
