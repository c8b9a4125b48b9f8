//! Status: what does each node know of the cluster?
//!
//! Every endpoint is asked once and speaks for itself: the differences between
//! the nodes' answers are what one looks for. A proxy answers with whichever
//! node it picks.

pub use api::status::{
    AuthStatus, Diagnostics, ELECTIONS_WINDOW, GroupStatus, NodeStatus, PeerLatency, ReplicaState,
    ReplicaStatus, SnapshotStatus, Status, StorageStatus,
};

use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::answer::json;
use crate::attempt::{Failed, Received, refused, wrong_status};
use crate::calls::Client;
use crate::error::Error;

const PATH: &str = "/v1/status";

/// What an endpoint said when it was asked for the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// What it said, or why it said nothing.
    pub status: Result<Status, Error>,
}

impl Client {
    /// What each endpoint knows of the cluster, in the order they were given. All
    /// are asked at once and none twice: who does not answer is part of the answer.
    pub async fn statuses(&self) -> Vec<Seen> {
        let responses = self.shared.ask_path(Method::GET, PATH, parse::<Status>).await;
        responses.map(|(endpoint, status)| Seen { endpoint, status }).collect()
    }

    /// Like [`statuses`](Self::statuses), and adds each node's diagnostics. They are empty if the
    /// endpoint gives no status, or runs an older release.
    pub async fn diagnose(&self) -> Vec<(Seen, Diagnostics)> {
        let responses = self.shared.ask_path(Method::GET, PATH, parse::<Value>).await;
        let all = responses.map(|(endpoint, body)| match body.and_then(split) {
            Ok((status, diagnostics)) => (Seen { endpoint, status: Ok(status) }, diagnostics),
            Err(error) => (Seen { endpoint, status: Err(error) }, Diagnostics::default()),
        });
        all.collect()
    }
}

/// Parses the body of a successful response.
fn parse<T: DeserializeOwned>(response: Received) -> Result<Result<T, Error>, Failed> {
    let Received { status, headers, body } = response;
    match status {
        StatusCode::OK => Ok(json(&body)),
        _ if headers.contains_key("rdb-error") => Err(refused(status, &headers, &body)),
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
