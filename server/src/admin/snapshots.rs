//! Serves requests to take snapshots.
//!
//! The request only sets a flag, and the response is sent before the work begins, so it needs no
//! permit. Its body is ignored.

use api::Unavailable;
use api::auth::audit::{Act, ActOutcome};
use api::service::RequestError;
use axum::http::StatusCode;

use crate::auth::Need;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;

/// `POST /v1/snapshots`.
pub(crate) async fn take(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let call = request.guard.authorize(request.call()?, Need::Admin)?;
    let state = request.state();
    // A stopping node accepts no new work.
    let requested = if state.draining.is_cancelled() {
        Err(RequestError::Unavailable(Unavailable::Stopping))
    } else {
        state.service.request_snapshots()
    };
    let requested = requested.map_err(|failure| HttpError::from_service(&failure, false))?;
    state.service.report_act(call, Act::TakeSnapshots, ActOutcome::Done);
    Ok(Reply::json(&requested).status(StatusCode::ACCEPTED))
}
