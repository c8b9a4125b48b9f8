//! Maps credentials to a principal, and checks its permissions. This module does no I/O.

use std::sync::Arc;

use api::auth::{ANONYMOUS, AuthStore, EVERYTHING, Permission, Role, TokenId};
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL, TOKEN_USE_INTERVAL};
use api::query::Lease;
use api::row::KeyRange;
use api::service::{ErrorCode, OutsideId, Write};
use api::{Condition, Operation};
use axum::http::StatusCode;
use certificates::subject::{ROLE_ADMIN, ROLE_CLIENT};

use super::credentials::Credentials;
use super::range;
use crate::http::error::HttpError;

/// What a route requires before it reads a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The route is public, and credentials are ignored.
    Nothing,
    /// Valid credentials, or none.
    Identity,
    /// Any permission. The call is authorized once it has been parsed.
    Any,
    /// Like `Any`, for a route that only renews leases, which is admitted apart from bulk work.
    Renewal,
    /// `monitor` on everything.
    Monitor,
    /// `admin` on everything.
    Admin,
    /// `admin` on everything, but not as `anonymous`: otherwise anyone could take over the cluster.
    KnownAdmin,
    /// `backup`, but not as `anonymous`.
    Backup,
    /// `audit`, but not as `anonymous`.
    Audit,
}

/// The sender of a request, with its role.
#[derive(Clone, Debug)]
pub(crate) struct Principal {
    kind: PrincipalKind,
    pub(crate) names: Names,
    pub(crate) role: Arc<Role>,
    /// The principal's token, if its time of last use is due for an update.
    pub(crate) use_to_record: Option<TokenId>,
    /// From this time on, the same credentials and auth store yield another result: the token has
    /// expired, or the certificate is no longer new.
    pub(crate) valid_until_ms: u64,
}

/// The names of a principal and its role, which together identify a quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Names {
    /// The principal's kind and name, as in `token:app`.
    pub(crate) principal: String,
    role: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PrincipalKind {
    Anonymous,
    Token,
    /// While the certificate `is_new`, it may be retrying requests that it sent as `anonymous`.
    Certificate {
        is_new: bool,
    },
}

impl Credentials {
    /// Returns the operator's principal name, if these credentials are an operator's certificate.
    pub(crate) fn operator(&self) -> Option<String> {
        let subject = self.certificate.as_ref().filter(|subject| subject.role == ROLE_ADMIN)?;
        Some(format!("operator:{}", subject.name))
    }
}

impl Principal {
    /// Identifies the principal. An operator's certificate takes precedence over a token, and a
    /// token over a client certificate.
    pub(crate) fn identify(
        credentials: &Credentials,
        auth: &AuthStore,
        now_ms: u64,
    ) -> Result<Self, HttpError> {
        let with = |kind, principal, role: &str| {
            let names = Names { principal, role: role.to_owned() };
            let role = auth.roles.get(role).cloned().unwrap_or_default();
            Self { kind, names, role, use_to_record: None, valid_until_ms: u64::MAX }
        };
        let certificate = |since_ms: u64, principal, role: &str| {
            let window_ms = u64::try_from((CLIENT_ID_TTL + CLIENT_ID_SKEW).as_millis());
            let last_new_ms = since_ms.saturating_add(window_ms.unwrap_or(u64::MAX));
            let is_new = now_ms <= last_new_ms;
            let valid_until_ms = if is_new { last_new_ms.saturating_add(1) } else { u64::MAX };
            Self { valid_until_ms, ..with(PrincipalKind::Certificate { is_new }, principal, role) }
        };

        if let Some(name) = credentials.operator() {
            let since_ms = auth.switch.map_or(now_ms, |switch| switch.since_ms);
            let operator = certificate(since_ms, name, api::auth::ADMIN);
            return Ok(Self { role: Arc::new(Role::admin()), ..operator });
        }

        if let Some(hash) = &credentials.token {
            if let Some(user) = auth.users.with_token(hash) {
                return Ok(with(PrincipalKind::Token, ["user:", &user.name].concat(), &user.role));
            }

            let unknown =
                || unauthorized(ErrorCode::UnknownToken, "this token is unknown, or was revoked");
            let token = auth.token(hash).ok_or_else(unknown)?;
            if token.has_expired(now_ms) {
                return Err(unauthorized(ErrorCode::TokenExpired, "this token has expired"));
            }

            let unused_ms = token.last_used_ms.map(|at| u128::from(now_ms.saturating_sub(at)));
            let is_due = unused_ms.is_none_or(|ms| ms >= TOKEN_USE_INTERVAL.as_millis());
            let bearer = with(PrincipalKind::Token, ["token:", &token.name].concat(), &token.role);
            let valid_until_ms = token.expires_ms.unwrap_or(u64::MAX);
            return Ok(Self { use_to_record: is_due.then(|| hash.id()), valid_until_ms, ..bearer });
        }

        let anonymous = || with(PrincipalKind::Anonymous, ANONYMOUS.to_owned(), ANONYMOUS);
        let client = credentials.certificate.as_ref().filter(|subject| subject.role == ROLE_CLIENT);
        let Some(client) = client else { return Ok(anonymous()) };

        let name = || format!("cert:{}", client.name);
        Ok(match (auth.certificates.get(&client.name), &client.default_role) {
            (Some(binding), _) => certificate(binding.since_ms, name(), &binding.role),
            // Nothing records when the other nodes got the setting.
            (None, Some(role)) => with(PrincipalKind::Certificate { is_new: true }, name(), role),
            (None, None) => anonymous(),
        })
    }

    /// Returns whether the principal is not `anonymous`.
    pub(crate) fn is_known(&self) -> bool {
        self.kind != PrincipalKind::Anonymous
    }

    /// Checks that the principal meets a route's requirement.
    pub(crate) fn meets(&self, need: Need) -> Result<(), HttpError> {
        let on_everything = |permission| {
            let has = self.role.allows(permission, EVERYTHING, b"");
            if has { Ok(()) } else { Err(self.lacks(permission, "everything (*)")) }
        };

        match need {
            Need::Any | Need::Renewal if self.role.rules.is_empty() => {
                Err(self.lacks(Permission::Read, "anything"))
            }
            Need::Nothing | Need::Identity | Need::Any | Need::Renewal => Ok(()),
            Need::KnownAdmin | Need::Backup | Need::Audit if !self.is_known() => {
                Err(self.lacks(Permission::Admin, "roles, tokens, backups and diagnostics"))
            }
            Need::Monitor => on_everything(Permission::Monitor),
            Need::Admin | Need::KnownAdmin => on_everything(Permission::Admin),
            Need::Backup => on_everything(Permission::Backup),
            Need::Audit => on_everything(Permission::Audit),
        }
    }

    /// Checks the permission on a row or, if `key` is `None`, on the whole collection.
    pub(crate) fn may(
        &self,
        permission: Permission,
        collection: &str,
        key: Option<&[u8]>,
    ) -> Result<(), HttpError> {
        if self.role.allows(permission, collection, key.unwrap_or_default()) {
            return Ok(());
        }
        let part = if key.is_some() { "this key" } else { "all" };
        Err(self.lacks(permission, &format!("{part} of collection {collection:?}")))
    }

    /// Checks the permission on every key in a range.
    pub(crate) fn may_range(
        &self,
        permission: Permission,
        collection: &str,
        keys: &KeyRange,
    ) -> Result<(), HttpError> {
        if let Some(key) = keys.as_key() {
            return self.may(permission, collection, Some(key));
        }
        if range::is_covered(keys, self.role.prefixes(permission, collection)) {
            return Ok(());
        }
        Err(self.lacks(permission, &format!("a part of this range of collection {collection:?}")))
    }

    /// Checks that the principal may read or write some row of the collection.
    pub(crate) fn may_see(&self, collection: &str) -> Result<(), HttpError> {
        if self.role.sees(collection) {
            return Ok(());
        }
        Err(self.lacks(Permission::Read, &format!("collection {collection:?}")))
    }

    /// Checks that the principal may write some row of the collection.
    pub(crate) fn may_write_some(&self, collection: &str) -> Result<(), HttpError> {
        if self.role.prefixes(Permission::Write, collection).next().is_some() {
            return Ok(());
        }
        Err(self.lacks(Permission::Write, &format!("collection {collection:?}")))
    }

    /// Checks that the principal's role granted the lease, or may write the whole collection.
    /// Without an owner, it is enough that it may write all of the lease's `keys`.
    pub(crate) fn may_use(&self, collection: &str, lease: &Lease) -> Result<(), HttpError> {
        let may_write = |key: &[u8]| self.role.allows(Permission::Write, collection, key);
        let has_only_own_rows =
            lease.keys.len() as u64 == lease.rows && lease.keys.iter().all(|key| may_write(key));
        if lease.owner == self.role_name()
            || may_write(b"")
            || (lease.owner.is_empty() && has_only_own_rows)
        {
            return Ok(());
        }
        let on = format!("all of collection {collection:?}, which another role's lease requires");
        Err(self.lacks(Permission::Write, &on))
    }

    pub(crate) fn role_name(&self) -> &str {
        &self.names.role
    }

    /// Checks that the principal may make the write. Returns whether it may also read the row.
    pub(crate) fn may_write(&self, write: &Write) -> Result<bool, HttpError> {
        let collection = write.collection();
        let operation = write.operation();
        let key = &operation.key()[..];
        self.may(Permission::Write, collection, Some(key))?;
        if matches!(operation, Operation::PutValue { .. } | Operation::DeleteValue { .. }) {
            self.may(Permission::Read, collection, None)?;
        }
        if let Some(Condition::Value(_)) = operation.condition() {
            self.may(Permission::Read, collection, Some(key))?;
        }
        Ok(self.role.allows(Permission::Read, collection, key))
    }

    /// Returns the error for a missing permission: 403, or 401 for `anonymous`.
    pub(crate) fn lacks(&self, permission: Permission, on: &str) -> HttpError {
        let permission = permission.name();
        let Names { principal, role } = &self.names;
        let error = match self.kind {
            PrincipalKind::Anonymous => {
                unauthenticated(&format!("anonymous lacks `{permission}` on {on}"))
            }
            _ => forbidden(format!("{principal} with role {role} lacks `{permission}` on {on}")),
        };
        HttpError { missing: Some(permission), ..error }
    }

    /// Scopes a request id to this principal, so that it cannot collide with another principal's.
    pub(crate) fn own(&self, given: OutsideId) -> OutsideId {
        let (former, sent_at_ms) = match given {
            OutsideId::Client(id) => (id, None),
            OutsideId::Dated { id, sent_at_ms } => (id, Some(sent_at_ms)),
            OutsideId::Renamed { .. } => return given,
        };
        let id = || former.for_principal(&self.names.principal);
        match (self.kind, sent_at_ms) {
            (PrincipalKind::Anonymous, _) => given,
            (PrincipalKind::Certificate { is_new: true }, _) => {
                OutsideId::Renamed { id: id(), former, sent_at_ms }
            }
            (_, Some(sent_at_ms)) => OutsideId::Dated { id: id(), sent_at_ms },
            (_, None) => OutsideId::Client(id()),
        }
    }
}

fn unauthorized(code: ErrorCode, why: &str) -> HttpError {
    let text = format!("{why}; an administrator can create one with `rdbctl auth token create`");
    HttpError::new(StatusCode::UNAUTHORIZED, code, text)
}

/// Returns the error for a request without usable credentials.
fn unauthenticated(why: &str) -> HttpError {
    let text = format!("{why}; send `Authorization: Bearer TOKEN`, or a certificate with a role");
    HttpError::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthenticated, text)
}

pub(crate) fn forbidden(text: String) -> HttpError {
    HttpError::new(StatusCode::FORBIDDEN, ErrorCode::Forbidden, text)
}
