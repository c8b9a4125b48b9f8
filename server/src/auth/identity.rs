//! Resolves a request's credentials to its principal, under the auth store that the node enforces.

use std::sync::Arc;

use api::Unavailable;
use api::auth::{AuthStore, Enforcement};
use api::service::{Consistency, Service};
use axum::http::StatusCode;

use super::credentials::Credentials;
use super::principal::Principal;
use crate::clock::now_ms;
use crate::http::error::HttpError;

/// The sender of one request.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) credentials: Credentials,
}

impl Identity {
    pub(super) fn new(credentials: Credentials) -> Self {
        Self { credentials }
    }

    /// Identifies the principal when the request's headers arrive. Returns `None` if auth is
    /// disabled, or if the node has not found its cluster and still has to show its status.
    pub(super) fn admit(&self, service: &impl Service) -> Result<Option<Principal>, HttpError> {
        let auth = match service.enforcement() {
            Enforcement::Unknown => None,
            enforcement => self.auth_store(service, enforcement, Consistency::Linearizable)?,
        };
        auth.map(|auth| Principal::of(&self.credentials, &auth, now_ms())).transpose()
    }

    /// Returns the principal under the current auth store (Z2), or `None` if auth is disabled.
    pub(super) fn principal(
        &self,
        service: &impl Service,
        read: Consistency,
    ) -> Result<Option<Principal>, HttpError> {
        let auth = self.auth_store(service, service.enforcement(), read)?;
        auth.map(|auth| Principal::of(&self.credentials, &auth, now_ms())).transpose()
    }

    /// Returns the store to authorize by, or `None` if auth is disabled.
    fn auth_store(
        &self,
        service: &impl Service,
        enforcement: Enforcement,
        read: Consistency,
    ) -> Result<Option<Arc<AuthStore>>, HttpError> {
        let not_ready =
            |reason| Err(HttpError::from_service(&Unavailable::NotReady { reason }.into(), false));
        match enforcement {
            Enforcement::Off => Ok(None),
            // Other calls need a quorum of their group, so a partitioned node cannot serve them.
            Enforcement::On { may_be_old: true, .. } if read == Consistency::Stale => {
                let text = "this node's roles and tokens may be outdated, so it serves no stale \
                            reads; use another node, or a linearizable read";
                let error = HttpError::new(StatusCode::SERVICE_UNAVAILABLE, "rights_old", text);
                Err(HttpError { retryable: true, ..error })
            }
            Enforcement::On { auth, .. } => Ok(Some(auth)),
            // The operator's certificate needs no entry in the store.
            Enforcement::Pending if self.credentials.operator().is_some() => {
                Ok(Some(Arc::default()))
            }
            Enforcement::Pending => not_ready("it is catching up on roles and tokens".to_owned()),
            Enforcement::Unknown => not_ready(service.status().reason.unwrap_or_default()),
        }
    }
}
