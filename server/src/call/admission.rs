//! Builds a call from a request's headers, and limits the number of concurrent calls and watches.

use std::sync::Arc;

use api::Unavailable;
use api::service::Call;
use axum::http::HeaderMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::pool::{PerPool, Pool};
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::state::ServerState;

/// Counts as one open watch until it is dropped.
#[derive(Debug)]
pub(crate) struct WatchPermit {
    _permit: OwnedSemaphorePermit,
}

impl ServerState {
    /// Builds a call from the request id and the timeout in a request's headers.
    pub(crate) fn call(&self, caller: &Caller, headers: &HeaderMap) -> Result<Call, HttpError> {
        let request_id = caller.outside_id(headers)?;
        Ok(Call {
            request_id,
            ..Call::within(header::timeout(headers, self.options.request_timeout)?)
        })
    }

    /// Takes a permit for one call, or fails with `busy` at [`requests_max`](crate::Options).
    pub(crate) fn permit(&self, pool: Pool) -> Result<OwnedSemaphorePermit, HttpError> {
        let Ok(permit) = Arc::clone(&self.permits[pool]).try_acquire_owned() else {
            self.counters.requests_busy.add();
            return Err(HttpError::busy("busy: too many concurrent requests; try again"));
        };
        self.counters.requests.add();
        Ok(permit)
    }

    /// Takes a permit for one watch, or fails with `busy` at [`watches_max`](crate::Options).
    pub(crate) fn admit_watch(&self, pool: Pool) -> Result<WatchPermit, HttpError> {
        self.watch_permit(&self.watches[pool])
    }

    /// Like [`Self::admit_watch`], for a stream that carries watches or renewals.
    pub(crate) fn admit_watch_stream(&self, pool: Pool) -> Result<WatchPermit, HttpError> {
        self.watch_permit(&self.watch_streams[pool])
    }

    fn watch_permit(&self, permits: &Arc<Semaphore>) -> Result<WatchPermit, HttpError> {
        if self.draining.is_cancelled() {
            return Err(HttpError::from_service(&Unavailable::Stopping.into(), false));
        }
        match Arc::clone(permits).try_acquire_owned() {
            Ok(permit) => Ok(WatchPermit { _permit: permit }),
            Err(_) => Err(HttpError::busy("busy: too many open watches; try another node")),
        }
    }

    /// Returns the number of [`WatchPermit`]s that are held.
    pub(crate) fn open_watches(&self) -> usize {
        let size = self.options.watches_max;
        held(&self.watches, size) + held(&self.watch_streams, size)
    }

    /// Returns the number of calls that are running.
    pub(crate) fn calls_in_flight(&self) -> usize {
        held(&self.permits, self.options.requests_max)
    }
}

fn held(pools: &PerPool<Arc<Semaphore>>, size: usize) -> usize {
    pools.iter().map(|pool| size.min(Semaphore::MAX_PERMITS) - pool.available_permits()).sum()
}
