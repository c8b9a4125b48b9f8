//! Serves requests to take snapshots.
//!
//! The request only sets a flag, and the response is sent before the work begins, so it needs no
//! permit. Its body is ignored.

use api::Unavailable;
use api::service::{RequestError, Service};
use axum::http::StatusCode;

use crate::door::Door;
use crate::refused::Refused;
use crate::reply::Reply;

/// `POST /v1/snapshots`.
pub(crate) fn ask<S: Service>(door: &Door<S>) -> Result<Reply, Refused> {
    // A stopping node accepts no new work.
    let noted = if door.draining.is_cancelled() {
        Err(RequestError::Unavailable(Unavailable::Stopping))
    } else {
        door.service.request_snapshots()
    };
    let noted = noted.map_err(|failure| Refused::by_service(&failure, false))?;
    Ok(Reply::json(&noted).status(StatusCode::ACCEPTED))
}
