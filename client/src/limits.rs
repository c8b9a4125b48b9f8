//! Reads the configurable limits of the nodes, so that data can be validated before it is sent.

use http::Method;
use serde::Deserialize;

use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;

/// The limits that a node enforces. Any role with at least one rule may read them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Limits {
    /// The size in bytes of the largest value that can be written.
    pub value_bytes_max: usize,
}

impl Client {
    /// Returns the strictest limits among the endpoints that respond.
    ///
    /// Each node has its own settings, so the client queries all endpoints. It waits only briefly
    /// for the others once one has responded.
    pub async fn limits(&self) -> Result<Limits, Error> {
        match self.try_limits().await {
            Some(limits) => Ok(limits),
            None => self.manage(RestRequest::new("limits", Method::GET, &["limits"])).await,
        }
    }

    /// Like [`Self::limits`], but without retries. Returns `None` if every endpoint fails.
    pub async fn try_limits(&self) -> Option<Limits> {
        let all = self.poll_endpoints::<Limits>(&["limits"]).await;
        all.into_iter().min_by_key(|limits| limits.value_bytes_max)
    }
}
