//! Fails the calls that require a leader, at once, on a node that has none.
//!
//! Go's client asks for that with `WithRequireLeader` and on every keepalive stream, and then moves
//! to another node. A call still waits through an ordinary election.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use api::service::ErrorCode;
use axum::http::{HeaderMap, StatusCode};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use tokio::time::sleep;

use super::error::{Error, NO_LEADER};
use super::session::Store;
use crate::http::error::HttpError;

/// The metadata in gRPC, and in JSON.
const HEADERS: [&str; 2] = ["hasleader", "grpc-metadata-hasleader"];

/// How often a stream checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whether a call with these headers requires a leader.
pub(super) fn is_required(headers: &HeaderMap) -> bool {
    HEADERS.iter().any(|name| headers.get(*name).is_some_and(|value| value == "true"))
}

/// Fails if the call requires a leader, and this node has none for the store.
pub(super) fn check(store: &Store) -> Result<(), Error> {
    if store.requires_leader && store.state.service.lacks_leader(&store.name) {
        return Err(HttpError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            ErrorCode::NoLeader,
            NO_LEADER,
        )
        .into());
    }
    Ok(())
}

/// Ends a stream, even an idle one, once [`check`] fails.
pub(super) fn supervise<T: 'static>(
    store: Arc<Store>,
    responses: BoxStream<'static, Result<T, Error>>,
) -> BoxStream<'static, Result<T, Error>> {
    if !store.requires_leader {
        return responses;
    }
    let mut lost = Box::pin(async move {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(error) = check(&store) {
                return error;
            }
        }
    });

    let mut open = Some(responses);
    let supervised = stream::poll_fn(move |context| {
        let Some(responses) = &mut open else { return Poll::Ready(None) };
        if let ready @ Poll::Ready(_) = responses.poll_next_unpin(context) {
            return ready;
        }
        let error = std::task::ready!(lost.poll_unpin(context));
        open = None;
        Poll::Ready(Some(Err(error)))
    });
    supervised.boxed()
}
