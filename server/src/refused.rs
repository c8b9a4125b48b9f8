//! Refused: every failure's one shape, as text or as a problem body.
//!
//! rdbv2's clients get plain text; who accepts `application/problem+json` gets
//! RFC 9457 with a stable `code`, whether the request was `applied`, whether it
//! is `retryable`, and the `limit` and `setting` behind it where there is one.

use std::borrow::Cow;

use api::service::RequestError;
use api::wire::error::{Format, Problem};
use api::{Applied, Unavailable};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT_ENCODING, RETRY_AFTER, WWW_AUTHENTICATE};

use crate::reply::Reply;
use crate::{auth, grpc, header};

/// Seconds after which a retry has a chance: elections take less.
const RETRY_SECONDS_MIN: u64 = 1;

/// Why a request has no answer, in the words of HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) text: Cow<'static, str>,
    pub(crate) applied: Applied,
    /// The same request may do better later, here or at another node.
    pub(crate) retryable: bool,
    /// How long a retry is certain to fail, in milliseconds. 0 if that is not known.
    pub(crate) retry_after_ms: u64,
    pub(crate) limit: Option<Limit>,
    /// The right that its principal lacks.
    pub(crate) missing: Option<&'static str>,
}

/// The bound a request broke.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) most: usize,
    /// What an operator sets to change it.
    pub(crate) setting: Option<&'static str>,
}

impl Refused {
    /// A refusal that changed nothing and will be the same tomorrow.
    pub(crate) fn new(
        status: StatusCode,
        code: &'static str,
        text: impl Into<Cow<'static, str>>,
    ) -> Self {
        let (text, applied) = (text.into(), Applied::No);
        Self {
            status,
            code,
            text,
            applied,
            retryable: false,
            retry_after_ms: 0,
            limit: None,
            missing: None,
        }
    }

    /// The request makes no sense.
    pub(crate) fn bad_request(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", text)
    }

    /// The body has a `Content-Encoding`.
    pub(crate) fn encoded() -> Self {
        let text = "the body is compressed: send it without Content-Encoding";
        Self { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, ..Self::bad_request(text) }
    }

    /// The route has no such method.
    pub(crate) fn wrong_method() -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", "http method not allowed")
    }

    /// Something is longer than `most` bytes, a bound that follows from the longest value.
    pub(crate) fn too_large(text: &str, most: usize) -> Self {
        let setting = "limits.value_bytes_max";
        let text = format!("{text} (setting {setting})");
        let refused = Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", text);
        Self { limit: Some(Limit { most, setting: Some(setting) }), ..refused }
    }

    /// As many requests are inside as may be.
    pub(crate) fn busy(text: impl Into<Cow<'static, str>>) -> Self {
        let refused = Self::new(StatusCode::TOO_MANY_REQUESTS, "busy", text);
        Self { retryable: true, ..refused }
    }

    /// What the service refused, for a request that changes rows or not.
    pub(crate) fn by_service(failure: &RequestError, writes: bool) -> Self {
        if let RequestError::ValueTooLarge { limit } = failure {
            return Self::too_large(&failure.to_string(), *limit);
        }
        let (status, retryable) = status_of(failure);
        let text = match failure {
            RequestError::Unavailable(Unavailable::Busy { .. }) => format!("busy: {failure}"),
            RequestError::Unavailable(Unavailable::NotLeader { group, .. }) => {
                format!("no leader available for group {group} through this node")
            }
            _ => failure.to_string(),
        };
        Self {
            // A request that only reads certainly changed nothing.
            applied: if writes { failure.applied() } else { Applied::No },
            retryable,
            limit: match failure {
                RequestError::TooManyCollections { limit } => {
                    Some(Limit { most: *limit, setting: None })
                }
                _ => None,
            },
            ..Self::new(status, failure.code(), text)
        }
    }

    /// The same, of a request that may have been carried out elsewhere.
    pub(crate) fn unknown(self) -> Self {
        Self { applied: Applied::Unknown, ..self }
    }

    /// The error response, with its body in this format.
    pub(crate) fn reply(&self, format: Format) -> Reply {
        let (media_type, body) = format.render(&self.problem(), grpc::status::code(self));
        let mut reply = Reply::of(media_type, body).status(self.status);
        reply.code = self.code;
        let mut reply =
            reply.with(header::APPLIED, self.applied_text()).with(header::ERROR, self.code);
        match self.status {
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                let seconds = self.retry_after_ms.div_ceil(1000).max(RETRY_SECONDS_MIN);
                reply.headers.insert(RETRY_AFTER, seconds.into());
                reply
            }
            StatusCode::UNAUTHORIZED => reply.with(WWW_AUTHENTICATE, auth::challenge(self.code)),
            StatusCode::UNSUPPORTED_MEDIA_TYPE => reply.with(ACCEPT_ENCODING, "identity"),
            _ => reply,
        }
    }

    /// What `Rdb-Applied` says of it.
    pub(crate) fn applied_text(&self) -> &'static str {
        match self.applied {
            Applied::No => "no",
            Applied::Unknown => "unknown",
        }
    }

    fn problem(&self) -> Problem<'_> {
        Problem {
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.text,
            code: self.code,
            applied: self.applied_text(),
            retryable: self.retryable,
            limit: self.limit.map(|limit| limit.most),
            setting: self.limit.and_then(|limit| limit.setting),
            missing: self.missing,
        }
    }
}

/// The status of a failure, and whether the same request may do better later.
///
/// A full disk is 507, not 503: no proxy should take the node out for it, since
/// reads and deletes go on. A full catalogue is 409: the client's collections
/// are in each other's way, not the node's disk.
fn status_of(failure: &RequestError) -> (StatusCode, bool) {
    match failure {
        RequestError::Unavailable(refusal) => match refusal {
            Unavailable::NoLeader { .. }
            | Unavailable::NotLeader { .. }
            | Unavailable::Expired { .. }
            | Unavailable::NotReady { .. }
            | Unavailable::Stopping => (StatusCode::SERVICE_UNAVAILABLE, true),
            Unavailable::Busy { .. } => (StatusCode::TOO_MANY_REQUESTS, true),
            // Safe to repeat under the same idempotency key only.
            Unavailable::Unknown { .. } => (StatusCode::GATEWAY_TIMEOUT, true),
            Unavailable::DiskFull { .. } | Unavailable::MapFull { .. } => {
                (StatusCode::INSUFFICIENT_STORAGE, false)
            }
        },
        // Another node's clock may agree with the proxy's.
        RequestError::Untimely { .. } => (StatusCode::SERVICE_UNAVAILABLE, true),
        RequestError::Indexing | RequestError::ShardMoving { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, true)
        }
        RequestError::NoGroups => (StatusCode::SERVICE_UNAVAILABLE, false),
        RequestError::NotANumber | RequestError::Overflow | RequestError::ValueKeyConflict => {
            (StatusCode::CONFLICT, false)
        }
        RequestError::ValueTooLarge { .. } => (StatusCode::PAYLOAD_TOO_LARGE, false),
        RequestError::IdReused => (StatusCode::UNPROCESSABLE_ENTITY, false),
        RequestError::IdExpired | RequestError::TooManyCollections { .. } => {
            (StatusCode::CONFLICT, false)
        }
        RequestError::ChangeRefused(_) | RequestError::UpgradePending { .. } => {
            (StatusCode::CONFLICT, false)
        }
        RequestError::NoSuchNode { .. }
        | RequestError::NoSuchGroup { .. }
        | RequestError::NoSuchMap { .. } => (StatusCode::NOT_FOUND, false),
        RequestError::NoSuch { .. } => (StatusCode::NOT_FOUND, false),
        RequestError::BackupFailed { retryable, .. } => (StatusCode::CONFLICT, *retryable),
        RequestError::AuthDisabled => (StatusCode::CONFLICT, false),
        RequestError::BadCursor => (StatusCode::BAD_REQUEST, false),
    }
}
