//! Builds a call from a request's headers, and limits the number of concurrent calls.

use std::sync::Arc;

use api::service::{Call, Service};
use axum::http::HeaderMap;
use tokio::sync::OwnedSemaphorePermit;

use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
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
}
