//! Implements the service `Auth`: logins and the status. `rdbctl` manages users and roles.

use std::sync::Arc;

use api::auth::{AuthStore, Token, TokenHash};
use api::limits::PASSWORD_BYTES_MAX;
use api::service::ErrorCode;
use api::wire::etcd::{AuthStatusResponse, AuthenticateRequest, AuthenticateResponse};
use axum::http::StatusCode;
use tonic::Code;

use super::error::Error;
use super::session::{Session, Store};
use crate::auth::credentials::Credentials;
use crate::auth::identity::Identity;
use crate::http::error::HttpError;

const FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

pub(super) async fn authenticate(
    session: Arc<Session>,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Error> {
    // Logins wait in a queue of their own.
    let store = Arc::clone(&session.store);
    drop(session);

    let Some(token) = log_in(&store, request).await? else {
        return Err(throttled_failure(&store).await);
    };
    Ok(AuthenticateResponse { header: store.header(0), token })
}

pub(super) fn status(store: &Store) -> Result<AuthStatusResponse, Error> {
    let auth = auth_store(store)?;
    Ok(AuthStatusResponse {
        header: store.header(0),
        enabled: auth.is_some(),
        // etcd's revision starts at 1.
        auth_revision: 1 + auth.map_or(0, |auth| auth.version()),
    })
}

/// Returns the bearer token for a user's name and password, or for a token's name and secret.
async fn log_in(store: &Store, request: AuthenticateRequest) -> Result<Option<String>, Error> {
    let AuthenticateRequest { name, password } = request;
    // A client that is told that auth is disabled goes on without its token.
    if Token::is_own_secret(password.as_bytes()) && auth_store(store)?.is_none() {
        match store.state.confirm_auth().await {
            Err(error) if error.code == ErrorCode::UnknownToken => return Ok(None),
            confirmed => confirmed?,
        }
    }

    let stored = {
        let auth = auth_store(store)?;
        let auth = auth.ok_or_else(|| Error::new(Code::FailedPrecondition, NOT_ENABLED))?;
        let token = auth.token(&TokenHash::of(&password));
        let now_ms = store.state.service.cluster_time_ms();
        if token.is_some_and(|token| token.name == name && !token.has_expired(now_ms)) {
            return Ok(Some(password));
        }
        match auth.users.get(&name) {
            Some(user) if password.len() <= PASSWORD_BYTES_MAX => user.password,
            _ => return Ok(None),
        }
    };
    let passwords = Arc::clone(&store.state.passwords);
    Ok(passwords.check(store.credentials().address, stored, password).await?)
}

/// Returns the auth store, or `None` if auth is disabled.
fn auth_store(store: &Store) -> Result<Option<Arc<AuthStore>>, Error> {
    // An operator's certificate would get an empty store from a node that is still catching up.
    let identity = Identity::new(Credentials::anonymous(store.credentials().address));
    Ok(identity.current_store(&*store.state.service)?)
}

async fn throttled_failure(store: &Store) -> Error {
    let failure = HttpError::new(StatusCode::UNAUTHORIZED, ErrorCode::UnknownToken, FAILED);
    let error = store.state.auth_throttle.slow_down(store.credentials().address, failure).await;
    match error.code {
        ErrorCode::UnknownToken => Error::from(error).reworded(Code::InvalidArgument, FAILED),
        _ => error.into(),
    }
}
