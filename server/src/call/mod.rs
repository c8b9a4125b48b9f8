//! Runs one call to the service. A write finishes even if its client disconnects (H2).

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::Applied;
use api::budget::Reservation;
use api::service::{Call, Service};
use axum::http::{HeaderMap, StatusCode};
use futures::FutureExt;
use futures::future::Either;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tracing::{error, warn};

use crate::auth::AUTH_ERRORS;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::metrics::requests::RequestTimer;
use crate::options::RESPONSE_GRACE;
use crate::state::ServerState;

impl<S: Service> ServerState<S> {
    /// Builds a call from the request id and the timeout in a request's headers.
    pub(crate) fn call(&self, caller: &Caller, headers: &HeaderMap) -> Result<Call, HttpError> {
        let request_id = caller.outside_id(headers)?;
        Ok(Call {
            request_id,
            ..Call::within(header::timeout(headers, self.options.request_timeout)?)
        })
    }

    /// Takes a permit for one call, or fails with `busy` at [`requests_max`](crate::Options).
    pub(crate) fn permit(&self) -> Result<OwnedSemaphorePermit, HttpError> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            self.counters.requests_busy.add();
            return Err(HttpError::busy("busy: too many concurrent requests; try again"));
        };
        self.counters.requests.add();
        Ok(permit)
    }

    /// Starts `call` and waits slightly longer than its own timeout, `time`. A call that
    /// `writes` gets its own task. The memory of its `body` stays reserved until it ends.
    pub(crate) fn execute<T: Send + 'static>(
        &self,
        time: Duration,
        writes: bool,
        body: Reservation,
        call: impl Future<Output = Result<T, HttpError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, HttpError>> {
        // A call's future takes kilobytes. This is no async fn, so that the caller's future
        // does not contain it, and `inspect` avoids the second copy that an async block would
        // hold.
        let begun = self.permit().map(|permit| {
            let call = call.inspect(move |_result| drop((permit, body)));
            match writes {
                true => Either::Left(self.calls.spawn(call).map(Result::ok)),
                false => {
                    Either::Right(AssertUnwindSafe(call).catch_unwind().boxed().map(Result::ok))
                }
            }
        });
        self.wait(begun, time, writes)
    }

    /// Waits for a call, which yields `None` if it panics.
    async fn wait<T>(
        &self,
        begun: Result<impl Future<Output = Option<Result<T, HttpError>>>, HttpError>,
        time: Duration,
        writes: bool,
    ) -> Result<T, HttpError> {
        let applied = if writes { Applied::Unknown } else { Applied::No };
        match timeout(time + RESPONSE_GRACE, begun?).await {
            Ok(Some(result)) => result,
            Ok(None) => {
                self.counters.panics.add();
                error!("a request handler panicked");
                let text = "internal error: the request's outcome is unknown";
                let error =
                    HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal_error", text);
                Err(HttpError { applied, ..error })
            }
            Err(_) => {
                let text = format!("outcome unknown: no response within {time:?}");
                let error = HttpError::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", text);
                Err(HttpError { applied, retryable: true, ..error })
            }
        }
    }

    /// Counts the error if it is an auth error.
    pub(crate) fn count(&self, error: &HttpError) {
        let mut counters = AUTH_ERRORS.iter().zip(&self.auth_errors);
        if let Some((_, counter)) = counters.find(|(code, _)| **code == error.code) {
            counter.add();
        }
    }

    /// Counts a finished request, and logs an error that is not the client's fault. Keys and values
    /// are never logged.
    pub(crate) fn record(&self, timer: RequestTimer, result: Result<&'static str, &HttpError>) {
        let op = timer.op();
        timer.finish(result.unwrap_or_else(|error| error.code));
        let Err(error @ HttpError { status, code, text, .. }) = result else { return };
        self.count(error);
        // A panic was logged where it was caught.
        let logged_before = *status == StatusCode::INTERNAL_SERVER_ERROR;
        let ours = status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS;
        if !ours || logged_before {
            return;
        }
        if let Some(left_out) = self.failures_log.pass(Instant::now()) {
            warn!(op, code, reason = %text, left_out, "request failed");
        }
    }
}
