//! Counts finished requests, and logs the server's errors.

use std::time::Instant;

use axum::http::StatusCode;
use tracing::warn;

use crate::activity::Trace;
use crate::http::auth_codes::AUTH_ERRORS;
use crate::http::error::HttpError;
use crate::metrics::requests::{RequestTimer, is_row_op};
use crate::state::ServerState;

impl ServerState {
    /// Counts the error if it is an auth error.
    pub(crate) fn count(&self, error: &HttpError) {
        let mut counters = AUTH_ERRORS.iter().zip(&self.auth_errors);
        if let Some((_, counter)) = counters.find(|(code, _)| **code == error.code) {
            counter.add();
        }
    }

    /// Counts a finished request, and logs an error that is not the client's fault. Keys and values
    /// are never logged.
    pub(crate) fn record(
        &self,
        timer: RequestTimer,
        trace: &Trace,
        result: Result<&'static str, &HttpError>,
    ) {
        let op = timer.op();
        let code = result.unwrap_or_else(|error| error.code.as_str());
        timer.finish(code);
        trace.set_result(op, code);

        let Err(error @ HttpError { status, text, .. }) = result else { return };
        self.count(error);
        // A panic was logged where it was caught.
        let logged_before = *status == StatusCode::INTERNAL_SERVER_ERROR;
        let ours = status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS;
        if ours && is_row_op(op) {
            self.failed_row_requests.add();
        }
        if !ours || logged_before {
            return;
        }
        if let Some(left_out) = self.failures_log.pass(Instant::now()) {
            warn!(op, code, reason = %text, left_out, "request failed");
        }
    }
}
