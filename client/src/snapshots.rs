//! Snapshots: asks each endpoint's node to take some.
//!
//! Every endpoint is asked once. Behind a proxy that asks one node, and the
//! answer says which. A node answers before it takes the snapshots; they are
//! there when its status says so.

#[doc(hidden)]
pub use api::snapshot::Noted;
pub use api::snapshot::{Goal, SnapshotRequested};
use reqwest::{Method, StatusCode};

use crate::answer::json;
use crate::attempt::refused;
use crate::calls::Client;
use crate::error::Error;

/// What an endpoint said when it was asked for snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// What will be taken, or why nothing will.
    pub noted: Result<SnapshotRequested, Error>,
}

impl Client {
    /// Asks each endpoint's node to take snapshots, in the order they were given.
    /// All are asked at once and none twice.
    pub async fn ask_snapshots(&self) -> Vec<Asked> {
        let all = self.shared.ask_path(Method::POST, "/v1/snapshots", |it| match it.status {
            StatusCode::ACCEPTED => Ok(json(&it.body)),
            status => Err(refused(status, &it.headers, &it.body)),
        });
        all.await.map(|(endpoint, noted)| Asked { endpoint, noted }).collect()
    }
}
