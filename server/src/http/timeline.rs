//! Names the cluster's timeline in responses, and rejects the clients of a later one (Y12).

use std::sync::OnceLock;

use api::service::ErrorCode;
use api::timeline::Timeline;
use api::wire::headers::CLUSTER;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use super::error::HttpError;
use crate::backend::Backend;

/// The cluster's timeline and its text, which never change once they are known.
#[derive(Debug, Default)]
pub(crate) struct OwnTimeline(OnceLock<(Timeline, HeaderValue)>);

impl OwnTimeline {
    /// Fails if the request's client has used a cluster that replaces this one.
    pub(crate) fn check(&self, node: &dyn Backend, request: &HeaderMap) -> Result<(), HttpError> {
        let Some(seen) = request.get(CLUSTER) else { return Ok(()) };
        let Some(seen) = Timeline::from_header(seen) else {
            return Err(HttpError::bad_request("Rdb-Cluster must be copied from a response"));
        };
        let Some((own, _)) = self.get(node).filter(|(own, _)| seen.replaces(*own)) else {
            return Ok(());
        };

        let text = format!(
            "this client has used the restored cluster {}, so it stays away from the older cluster \
             {}; to go back to that one on purpose, restart the client and any gateway",
            seen.cluster, own.cluster,
        );
        let error = HttpError::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Replaced, text);
        Err(HttpError { retryable: true, ..error })
    }

    pub(crate) fn annotate(&self, node: &dyn Backend, response: &mut HeaderMap) {
        if let Some((_, text)) = self.get(node) {
            response.insert(CLUSTER, text.clone());
        }
    }

    fn get(&self, node: &dyn Backend) -> Option<&(Timeline, HeaderValue)> {
        self.0.get().or_else(|| {
            let timeline = node.timeline()?;
            let text = timeline.to_string().try_into().expect("digits are ASCII");
            Some(self.0.get_or_init(|| (timeline, text)))
        })
    }
}
