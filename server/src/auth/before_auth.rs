//! Decides whom a node serves while auth is disabled. This module does no I/O.

use api::Unavailable;
use api::status::BeforeAuth;
use certificates::subject::ROLE_CLIENT;

use super::Need;
use super::credentials::Credentials;
use crate::http::error::HttpError;

const ONLY_OPERATOR: &str = "node.require_auth is set, and auth is not enabled on this node yet; \
    in a new cluster, run `rdbctl auth enable --closed`";

const ONLY_TRUSTED: &str = "auth is not enabled on this node, so it serves only clients with a \
    certificate, and those that connect to localhost without a foreign proxy; run `rdbctl auth \
    enable --closed`, or set node.open_access to serve everybody";

const ONLY_DATA: &str = "auth is not enabled on this node, so a client's certificate allows no \
    administration; use the operator's certificate, run `rdbctl auth enable --closed`, or set \
    node.open_access to serve everybody";

/// Checks a request to a node that has no auth store to enforce.
///
/// The error is retryable, because the node may only lag behind the change that enabled auth.
pub(crate) fn admit(
    policy: BeforeAuth,
    credentials: &Credentials,
    need: Need,
) -> Result<(), HttpError> {
    let is_public = matches!(need, Need::Nothing | Need::Identity | Need::Monitor);
    let is_for_data = matches!(need, Need::Any | Need::Renewal);
    let is_client = || credentials.certificate.as_ref().is_some_and(|it| it.role == ROLE_CLIENT);

    let reason = match policy {
        BeforeAuth::Everyone => return Ok(()),
        BeforeAuth::Trusted if credentials.is_local => return Ok(()),
        _ if is_public || credentials.operator().is_some() => return Ok(()),
        BeforeAuth::Trusted if is_client() && is_for_data => return Ok(()),
        BeforeAuth::Trusted if is_client() => ONLY_DATA,
        BeforeAuth::Trusted => ONLY_TRUSTED,
        BeforeAuth::Operator => ONLY_OPERATOR,
    };
    Err(HttpError::from_service(&Unavailable::NotReady { reason: reason.to_owned() }.into(), false))
}
