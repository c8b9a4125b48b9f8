//! Snapshots: asks the node to take some.
//!
//! The request only sets a flag and is answered before the work begins, so it needs no permit.
//! Its body is ignored.

use std::sync::Arc;

use api::Refusal;
use api::service::{Failure, Service};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::door::Door;
use crate::refused::Refused;

/// `POST /v1/snapshots`.
pub(crate) async fn ask<S: Service>(
    State(door): State<Arc<Door<S>>>,
    headers: HeaderMap,
) -> Response {
    // A node that is told to stop promises nothing new.
    let noted = if door.draining.is_cancelled() {
        Err(Failure::Refused(Refusal::Stopping))
    } else {
        door.service.ask_snapshots()
    };
    match noted {
        Ok(noted) => (StatusCode::ACCEPTED, Json(noted)).into_response(),
        Err(failure) => Refused::by_service(&failure, false).answer(&headers),
    }
}
