//! Resolves a request's credentials to its principal, under the auth store that the node enforces.
//!
//! A request is authorized when its headers arrive, and again before each call, because its body or
//! its stream may outlive a token (Z2). The second time reuses the first principal if neither the
//! store nor the time can have changed the result.

use std::borrow::Cow;
use std::sync::Arc;

use api::Unavailable;
use api::auth::{AuthStore, Enforcement};
use api::service::{Consistency, ErrorCode};
use axum::http::StatusCode;

use super::credentials::Credentials;
use super::principal::Principal;
use crate::backend::Backend;
use crate::http::error::HttpError;

/// The sender of one request.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) credentials: Credentials,
    /// The principal at admission, and the store that it came from. While this `Arc` is held, the
    /// store can neither change nor share its address with another one.
    admitted: Option<(Arc<AuthStore>, Principal)>,
}

impl Identity {
    pub(crate) fn new(credentials: Credentials) -> Self {
        Self { credentials, admitted: None }
    }

    /// Identifies the principal when the request's headers arrive. Returns `None` if auth is
    /// disabled, or if the node has not found its cluster and still has to show its status.
    pub(crate) fn admit(&mut self, service: &dyn Backend) -> Result<Option<&Principal>, HttpError> {
        let auth = match service.enforcement() {
            Enforcement::Unknown => None,
            enforcement => self.auth_store(service, enforcement, Consistency::Linearizable)?,
        };
        let Some(auth) = auth else { return Ok(None) };
        let principal = Principal::identify(&self.credentials, &auth, service.cluster_time_ms())?;
        Ok(Some(&self.admitted.insert((auth, principal)).1))
    }

    /// Returns the principal under the current auth store (Z2), or `None` if auth is disabled.
    pub(crate) fn principal(
        &self,
        service: &dyn Backend,
        read: Consistency,
    ) -> Result<Option<Cow<'_, Principal>>, HttpError> {
        let auth = self.auth_store(service, service.enforcement(), read)?;
        auth.map(|auth| self.principal_at(&auth, service.cluster_time_ms())).transpose()
    }

    /// Returns the auth store that the node enforces now, or `None` if auth is disabled.
    pub(crate) fn current_store(
        &self,
        service: &dyn Backend,
    ) -> Result<Option<Arc<AuthStore>>, HttpError> {
        self.auth_store(service, service.enforcement(), Consistency::Linearizable)
    }

    fn principal_at(
        &self,
        auth: &Arc<AuthStore>,
        now_ms: u64,
    ) -> Result<Cow<'_, Principal>, HttpError> {
        if let Some((earlier, principal)) = &self.admitted
            && Arc::ptr_eq(earlier, auth)
            && now_ms < principal.valid_until_ms
        {
            return Ok(Cow::Borrowed(principal));
        }
        Principal::identify(&self.credentials, auth, now_ms).map(Cow::Owned)
    }

    /// Returns the store to authorize by, or `None` if auth is disabled.
    fn auth_store(
        &self,
        service: &dyn Backend,
        enforcement: Enforcement,
        read: Consistency,
    ) -> Result<Option<Arc<AuthStore>>, HttpError> {
        let not_ready =
            |reason| Err(HttpError::from_service(&Unavailable::NotReady { reason }.into(), false));
        match enforcement {
            // The client expects a cluster with auth, and this may be an empty one in its place.
            Enforcement::Off if self.credentials.expects_auth() => {
                let reason = "the request has a token, but auth is not enabled on this node yet";
                not_ready(reason.to_owned())
            }
            Enforcement::Off => Ok(None),
            // Other calls need a quorum of their group, and must outlast a lost meta group.
            Enforcement::On { may_be_old: true, .. } if read == Consistency::Stale => {
                let text = "this node's roles and tokens may be outdated, so it serves no stale \
                            reads; use another node, or a linearizable read";
                let error =
                    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::AuthOutdated, text);
                Err(HttpError { retryable: true, ..error })
            }
            Enforcement::On { auth, .. } => Ok(Some(auth)),
            // The operator's certificate needs no entry in the store.
            Enforcement::Pending if self.credentials.operator().is_some() => {
                Ok(Some(Arc::default()))
            }
            Enforcement::Pending => {
                let reason = "it is catching up on roles and tokens, and until then accepts only \
                              the operator's certificate";
                not_ready(reason.to_owned())
            }
            Enforcement::Unknown => not_ready(service.status().reason.unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use api::auth::{ADMIN, Change, TokenHash};
    use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL};
    use certificates::Subject;
    use certificates::subject::ROLE_ADMIN;

    use super::*;

    /// A store in which auth was enabled at time 0, and the token `app` expires at time 100.
    fn store() -> Arc<AuthStore> {
        let (mut auth, hash) = (AuthStore::default(), TokenHash::of("app"));
        auth.apply(&Change::Enable { hash: TokenHash::of("admin"), closed: true }, 0).unwrap();
        let token = Change::CreateToken { hash, role: ADMIN.into(), name: None, ttl_ms: Some(100) };
        auth.apply(&token, 0).unwrap();
        Arc::new(auth)
    }

    fn admitted(auth: &Arc<AuthStore>, token: Option<&str>, subject: Option<Subject>) -> Identity {
        let (token, certificate) = (token.map(TokenHash::of), subject.map(Arc::new));
        let anonymous = Credentials::anonymous([127, 0, 0, 1].into());
        let credentials = Credentials { token, certificate, ..anonymous };
        let principal = Principal::identify(&credentials, auth, 0).unwrap();
        Identity { credentials, admitted: Some((Arc::clone(auth), principal)) }
    }

    #[test]
    fn a_principal_is_reused_until_its_token_expires_or_the_store_changes() {
        let mut auth = store();
        let identity = admitted(&auth, Some("app"), None);
        assert!(matches!(identity.principal_at(&auth, 99), Ok(Cow::Borrowed(_))));
        assert_eq!(identity.principal_at(&auth, 100).unwrap_err().code.as_str(), "token_expired");
        let revoke = Change::RevokeToken(TokenHash::of("app").id());
        Arc::make_mut(&mut auth).apply(&revoke, 1).unwrap();
        assert_eq!(identity.principal_at(&auth, 1).unwrap_err().code.as_str(), "unknown_token");
    }

    #[test]
    fn a_certificate_is_identified_again_once_it_is_no_longer_new() {
        let (auth, operator) = (store(), Subject::new("op", ROLE_ADMIN));
        let identity = admitted(&auth, None, Some(operator));
        let last_ms = (CLIENT_ID_TTL + CLIENT_ID_SKEW).as_millis().try_into().unwrap();
        assert!(matches!(identity.principal_at(&auth, last_ms), Ok(Cow::Borrowed(_))));
        assert!(matches!(identity.principal_at(&auth, last_ms + 1), Ok(Cow::Owned(_))));
    }
}
