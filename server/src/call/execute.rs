//! Runs one call within its timeout. A write finishes even if its client disconnects (H2).
//!
//! A call runs in the task of its request. A write moves to a task of its own only if the request
//! stops waiting for it.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};
use std::time::Duration;

use api::Applied;
use api::service::ErrorCode;
use axum::http::StatusCode;
use futures::future::BoxFuture;
use runtime::budget::Reservation;
use runtime::detached;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::error;

use crate::auth::pool::Pool;
use crate::http::error::HttpError;
use crate::options::RESPONSE_GRACE;
use crate::state::ServerState;

/// Whether a call may change anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The call changes nothing, so it ends with its request.
    Read,
    /// The call finishes even if its request stops waiting, whose outcome is then unknown.
    Write,
}

impl Access {
    pub(crate) fn write_if(writes: bool) -> Self {
        if writes { Self::Write } else { Self::Read }
    }

    pub(crate) fn is_write(self) -> bool {
        self == Self::Write
    }
}

/// A call that was admitted.
pub(crate) struct Started<T: 'static> {
    /// `None` once the call has ended.
    running: Option<Running<T>>,
    time: Duration,
}

/// A call, and what it holds until it ends.
struct Running<T> {
    call: BoxFuture<'static, Result<T, HttpError>>,
    /// A write has this, which makes a node that stops wait for it.
    write: Option<TaskTrackerToken>,
    _admission: (OwnedSemaphorePermit, Reservation),
}

impl ServerState {
    /// Runs `call`, and waits slightly longer than its own timeout, `time`. The memory of its
    /// `body` stays reserved until it ends. The result must be polled until it is ready or dropped,
    /// so it must not wait for a client to read.
    pub(crate) fn execute<T: 'static>(
        &self,
        pool: Pool,
        time: Duration,
        access: Access,
        body: Reservation,
        call: impl Future<Output = Result<T, HttpError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, HttpError>> {
        // A call's future takes kilobytes. This is no async fn, so that the caller's future does
        // not contain it.
        self.wait(self.start(pool, time, access, body, call))
    }

    /// The first half of [`Self::execute`], which admits the call.
    pub(crate) fn start<T>(
        &self,
        pool: Pool,
        time: Duration,
        access: Access,
        body: Reservation,
        call: impl Future<Output = Result<T, HttpError>> + Send + 'static,
    ) -> Result<Started<T>, HttpError> {
        let permit = self.permit(pool)?;
        let write = access.is_write().then(|| self.calls.token());
        let running = Running { call: Box::pin(call), write, _admission: (permit, body) };
        Ok(Started { running: Some(running), time })
    }

    /// The second half of [`Self::execute`], which runs the call.
    pub(crate) async fn wait<T>(
        &self,
        started: Result<Started<T>, HttpError>,
    ) -> Result<T, HttpError> {
        let mut started = started?;
        let writes = started.running.as_ref().is_some_and(|running| running.write.is_some());
        let time = started.time;
        let applied = if writes { Applied::Unknown } else { Applied::No };

        match timeout(time + RESPONSE_GRACE, poll_fn(|cx| started.poll(cx))).await {
            Ok(Some(result)) => result,
            Ok(None) => {
                self.counters.panics.add();
                error!("a request handler panicked");
                let text = "internal error: the request's outcome is unknown";
                let error = HttpError::new(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    ErrorCode::InternalError,
                    text,
                );
                Err(HttpError { applied, ..error })
            }
            Err(_) => {
                let text = format!("outcome unknown: no response within {time:?}");
                let error =
                    HttpError::new(StatusCode::GATEWAY_TIMEOUT, ErrorCode::OutcomeUnknown, text);
                Err(HttpError { applied, retryable: true, ..error })
            }
        }
    }
}

impl<T> Started<T> {
    /// Polls the call, which yields `None` if it panics.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, HttpError>>> {
        let call = &mut self.running.as_mut().expect("it is not polled after its end").call;
        let result = match catch_unwind(AssertUnwindSafe(|| call.as_mut().poll(cx))) {
            Ok(Poll::Pending) => return Poll::Pending,
            Ok(Poll::Ready(result)) => Some(result),
            Err(_) => None,
        };
        self.running = None;
        Poll::Ready(result)
    }
}

impl<T> Drop for Started<T> {
    fn drop(&mut self) {
        // Without a runtime, the process is ending.
        if let Some(mut running) = self.running.take().filter(|running| running.write.is_some())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                drop(detached::finish(running.call.as_mut()).await);
                drop(running);
            });
        }
    }
}
