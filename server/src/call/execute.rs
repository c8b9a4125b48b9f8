//! Runs one call within its timeout. A write finishes even if its client disconnects (H2).

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use api::Applied;
use api::budget::Reservation;
use api::service::Service;
use axum::http::StatusCode;
use futures::FutureExt;
use futures::future::Either;
use tokio::time::timeout;
use tracing::error;

use crate::http::error::HttpError;
use crate::options::RESPONSE_GRACE;
use crate::state::ServerState;

impl<S: Service> ServerState<S> {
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
}
