//! Ends a slow request that has lost its credentials, or that never had any.
//!
//! A request is slow if it waits for its body, a lock or a long read. Quick requests pay only for a
//! timer. In particular, a quick login needs no share that slow uploads could use up.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use tokio::time::timeout;

use super::Guard;
use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::auth::pool::Pool;
use crate::call::Access;
use crate::http::error::HttpError;
use crate::state::ServerState;

/// A request is slow after this long.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// The condition under which a slow request may go on.
#[derive(Clone)]
pub(crate) enum Supervision {
    /// Auth is disabled, or this is an admin call, which may itself revoke its token.
    None,
    /// These credentials stay valid.
    Credentials(Arc<ServerState>, Credentials),
    /// The share of the callers without credentials has room.
    Public(Arc<ServerState>),
}

impl Guard {
    /// Returns the supervision of a request that was admitted for `need`.
    pub(crate) fn supervision(&self, need: Need) -> Supervision {
        let state = || Arc::clone(&self.state);
        match need {
            Need::Any | Need::Renewal if self.allowance.quota().is_some() => {
                Supervision::Credentials(state(), self.identity.credentials.clone())
            }
            _ if self.pool == Pool::Public => Supervision::Public(state()),
            _ => Supervision::None,
        }
    }
}

impl Supervision {
    /// Polls a request's handler until it responds or must end. A write that it has begun goes on
    /// (H2), so the outcome is then unknown for [`Access::Write`].
    pub(crate) async fn run<F: Future + ?Sized>(
        &self,
        access: Access,
        mut handler: Pin<&mut F>,
    ) -> Result<F::Output, HttpError> {
        if matches!(self, Self::None) {
            return Ok(handler.await);
        }
        if let Ok(response) = timeout(SLOW_AFTER, handler.as_mut()).await {
            return Ok(response);
        }
        tokio::select! {
            biased;
            response = handler => Ok(response),
            error = Box::pin(self.violation()) => Err(error.unknown_if(access.is_write())),
        }
    }

    /// Passes the supervision of credentials on to the connection that sends `response`.
    pub(crate) fn attach(self, mut response: Response) -> Response {
        if matches!(self, Self::Credentials(..)) {
            response.extensions_mut().insert(self);
        }
        response
    }

    /// Waits until the condition no longer holds.
    pub(crate) async fn violation(&self) -> HttpError {
        match self {
            Self::None => std::future::pending().await,
            Self::Credentials(state, credentials) => {
                state.revocations.subscribe(credentials).wait().await
            }
            Self::Public(state) => match state.slow_public_requests.try_acquire() {
                Ok(_permit) => std::future::pending().await,
                Err(_) => HttpError::busy("busy: too many slow requests without credentials"),
            },
        }
    }
}
