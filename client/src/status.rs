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

use crate::answer::json;
use crate::attempt::{refused, wrong_status};
use crate::calls::Client;
use crate::error::Error;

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
        self.diagnose().await.into_iter().map(|(seen, _)| seen).collect()
    }

    /// Like [`statuses`](Self::statuses), and adds each node's diagnostics. They are empty if the
    /// endpoint gives no status, or runs an older release.
    pub async fn diagnose(&self) -> Vec<(Seen, Diagnostics)> {
        let all = self.shared.ask_path(Method::GET, "/v1/status", |it| match it.status {
            StatusCode::OK => Ok(json(&it.body).and_then(|status| Ok((status, json(&it.body)?)))),
            status if it.headers.contains_key("rdb-error") => {
                Err(refused(status, &it.headers, &it.body))
            }
            status => Ok(Err(wrong_status(status).into_error(false))),
        });
        let all = all.await.map(|(endpoint, response)| match response {
            Ok((status, diagnostics)) => (Seen { endpoint, status: Ok(status) }, diagnostics),
            Err(error) => (Seen { endpoint, status: Err(error) }, Diagnostics::default()),
        });
        all.collect()
    }
}
