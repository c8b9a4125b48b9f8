//! Reads the statuses that the endpoints collect from the other nodes.

use serde::Deserialize;
use serde_json::Value;

use super::{Diagnostics, Status, split};
use crate::handle::Client;

#[derive(Deserialize)]
struct Relayed {
    statuses: Vec<Value>,
}

impl Client {
    /// Returns the status of every node that an endpoint reaches, with the node's diagnostics.
    ///
    /// All endpoints are queried concurrently and without retries, so a node may appear several
    /// times. An endpoint adds nothing if it fails, or is much slower than another.
    /// [`Self::diagnose`] reports the errors of endpoints.
    pub async fn relayed_statuses(&self) -> Vec<(Status, Diagnostics)> {
        let responses = self.poll_endpoints::<Relayed>(&["statuses"]).await;
        let statuses = responses.into_iter().flat_map(|response| response.statuses);
        statuses.filter_map(|status| split(status).ok()).collect()
    }
}
