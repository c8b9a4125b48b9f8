//! The error type of all front ends, and its HTTP response.
//!
//! rdbv2's clients get plain text. Clients that accept `application/problem+json` get RFC 9457,
//! with a stable `code`, whether the request was `applied`, whether it is `retryable`, and the
//! `limit` and `setting` behind the error, if any.

use std::borrow::Cow;

use api::service::{ErrorCode, RequestError};
use api::wire::error::{Format, Problem};
use api::{Applied, Unavailable};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT_ENCODING, RETRY_AFTER, WWW_AUTHENTICATE};
use runtime::account::OutOfMemory;
use tonic::Code;

use crate::http::reply::Reply;
use crate::http::{auth_codes, header};

/// The shortest `Retry-After`. An election takes less time than this.
const RETRY_SECONDS_MIN: u64 = 1;

/// A failed request, with its HTTP status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HttpError {
    pub(crate) status: StatusCode,
    pub(crate) code: ErrorCode,
    pub(crate) text: Cow<'static, str>,
    pub(crate) applied: Applied,
    /// Whether the same request may succeed later, at this node or another.
    pub(crate) retryable: bool,
    /// How long a retry is certain to fail, in milliseconds. 0 if that is not known.
    pub(crate) retry_after_ms: u64,
    pub(crate) limit: Option<Limit>,
    /// The permission that the principal lacks.
    pub(crate) missing: Option<&'static str>,
    /// The oldest revision that can be read, if the requested one is compacted.
    pub(crate) oldest_revision: Option<u64>,
}

/// The limit that a request exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) max: usize,
    /// The setting that changes the limit.
    pub(crate) setting: Option<&'static str>,
}

impl HttpError {
    /// An error for a request that was not applied, and that a retry cannot fix.
    pub(crate) fn new(
        status: StatusCode,
        code: ErrorCode,
        text: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self {
            status,
            code,
            text: text.into(),
            applied: Applied::No,
            retryable: false,
            retry_after_ms: 0,
            limit: None,
            missing: None,
            oldest_revision: None,
        }
    }

    /// The request is invalid.
    pub(crate) fn bad_request(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::BadRequest, text)
    }

    /// The row or path does not exist.
    pub(crate) fn not_found(text: &'static str) -> Self {
        Self::new(StatusCode::NOT_FOUND, ErrorCode::NotFound, text)
    }

    /// The body has a `Content-Encoding`.
    pub(crate) fn encoded() -> Self {
        let text = "the body is compressed: send it without Content-Encoding";
        Self { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, ..Self::bad_request(text) }
    }

    /// The route has no such method.
    pub(crate) fn wrong_method() -> Self {
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            ErrorCode::MethodNotAllowed,
            "http method not allowed",
        )
    }

    /// Something exceeds `max` bytes, a limit that follows from the value size limit.
    pub(crate) fn too_large(text: &str, max: usize) -> Self {
        let setting = "limits.value_bytes_max";
        let text = format!("{text} (setting {setting})");
        let error = Self::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, text);
        Self { limit: Some(Limit { max, setting: Some(setting) }), ..error }
    }

    /// The node is overloaded, and the client should retry later.
    pub(crate) fn busy(text: impl Into<Cow<'static, str>>) -> Self {
        let error = Self::new(StatusCode::TOO_MANY_REQUESTS, ErrorCode::Busy, text);
        Self { retryable: true, ..error }
    }

    /// The memory for requests is used up.
    pub(crate) fn too_many_large_requests() -> Self {
        Self::busy("busy: too many large requests at once; try again")
    }

    /// Converts an error of the service. `writes` says whether the request may change anything.
    pub(crate) fn from_service(failure: &RequestError, writes: bool) -> Self {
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
                    Some(Limit { max: *limit, setting: None })
                }
                _ => None,
            },
            oldest_revision: match failure {
                RequestError::Compacted { oldest } => *oldest,
                _ => None,
            },
            ..Self::new(status, failure.code(), text)
        }
    }

    /// Marks the outcome as unknown, for a request that may have been executed elsewhere.
    pub(crate) fn unknown(self) -> Self {
        Self { applied: Applied::Unknown, ..self }
    }

    /// Like [`Self::unknown`], but only if the request `may_have_run`.
    pub(crate) fn unknown_if(self, may_have_run: bool) -> Self {
        if may_have_run { self.unknown() } else { self }
    }

    /// The error response, with its body in this format.
    pub(crate) fn reply(&self, format: Format) -> Reply {
        let (media_type, body) = format.render(&self.problem(), grpc_code(self));
        let mut reply = Reply::new(media_type, body).status(self.status);
        reply.code = self.code.as_str();
        // Even a 404 needs these headers: without them, the Rust client and the gateway of 0.6.0
        // conclude that the node lacks the route.
        let mut reply = reply
            .with(header::APPLIED, self.applied_text())
            .with(header::ERROR, self.code.as_str());
        match self.status {
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                let seconds = self.retry_after_ms.div_ceil(1000).max(RETRY_SECONDS_MIN);
                reply.headers.insert(RETRY_AFTER, seconds.into());
                reply
            }
            StatusCode::UNAUTHORIZED => {
                reply.with(WWW_AUTHENTICATE, auth_codes::challenge(self.code))
            }
            StatusCode::UNSUPPORTED_MEDIA_TYPE => reply.with(ACCEPT_ENCODING, "identity"),
            _ => reply,
        }
    }

    /// Returns the value of `Rdb-Applied`.
    pub(crate) fn applied_text(&self) -> &'static str {
        match self.applied {
            Applied::No => "no",
            Applied::Unknown => "unknown",
        }
    }

    /// The error as a problem document.
    pub(crate) fn problem(&self) -> Problem<'_> {
        Problem {
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.text,
            code: self.code.as_str(),
            applied: self.applied_text(),
            retryable: self.retryable,
            limit: self.limit.map(|limit| limit.max),
            setting: self.limit.and_then(|limit| limit.setting),
            missing: self.missing,
            oldest_revision: self.oldest_revision,
        }
    }
}

/// Returns the HTTP status of an error, and whether the same request may succeed later.
///
/// A full disk is 507, not 503: reads and deletes still work, so a proxy should keep using the
/// node. Too many collections is 409, because the cause is the client's data, not the node's disk.
fn status_of(failure: &RequestError) -> (StatusCode, bool) {
    match failure {
        RequestError::Unavailable(unavailable) => match unavailable {
            Unavailable::NoLeader { .. }
            | Unavailable::NotLeader { .. }
            | Unavailable::Expired { .. }
            | Unavailable::NotReady { .. }
            | Unavailable::Stopping => (StatusCode::SERVICE_UNAVAILABLE, true),
            Unavailable::Busy { .. } => (StatusCode::TOO_MANY_REQUESTS, true),
            // Safe to repeat under the same idempotency key only.
            Unavailable::Unknown { .. } => (StatusCode::GATEWAY_TIMEOUT, true),
            Unavailable::DiskFull { .. }
            | Unavailable::NoSpaceForRequest
            | Unavailable::MapFull { .. } => (StatusCode::INSUFFICIENT_STORAGE, false),
        },
        // Another node's clock may agree with the proxy's.
        RequestError::Untimely { .. } => (StatusCode::SERVICE_UNAVAILABLE, true),
        RequestError::Indexing | RequestError::ShardMoving { .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, true)
        }
        RequestError::QuotaExceeded { .. } => (StatusCode::INSUFFICIENT_STORAGE, false),
        RequestError::TooManyIds { .. } => (StatusCode::TOO_MANY_REQUESTS, true),
        RequestError::NoGroups => (StatusCode::SERVICE_UNAVAILABLE, false),
        RequestError::NotANumber
        | RequestError::Overflow
        | RequestError::KeyTaken { .. }
        | RequestError::ValueKeyConflict => (StatusCode::CONFLICT, false),
        RequestError::ValueTooLarge { .. }
        | RequestError::TxnTooLarge
        | RequestError::LeaseFull => (StatusCode::PAYLOAD_TOO_LARGE, false),
        RequestError::LeaseOutOfScope => (StatusCode::FORBIDDEN, false),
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
        RequestError::BadCursor | RequestError::FutureRevision { .. } => {
            (StatusCode::BAD_REQUEST, false)
        }
        RequestError::NoSuchCollection { .. }
        | RequestError::NoSuchLease { .. }
        | RequestError::NoSuchKey => (StatusCode::NOT_FOUND, false),
        RequestError::NeedsOrdered { .. }
        | RequestError::LayoutMismatch { .. }
        | RequestError::HistoryDisabled { .. }
        | RequestError::HistoryRequired { .. }
        | RequestError::LeaseExists { .. }
        | RequestError::TooManyLeases
        | RequestError::Loading
        | RequestError::NotEmpty
        | RequestError::Locked => (StatusCode::CONFLICT, false),
        RequestError::Compacted { .. } | RequestError::Dropped => (StatusCode::GONE, false),
    }
}

/// Returns the gRPC code of an error. Clients retry `UNAVAILABLE` automatically, so it is never
/// used for a request that may have taken effect, or for an error that needs an operator.
pub(crate) fn grpc_code(error: &HttpError) -> Code {
    match error.status {
        StatusCode::NOT_FOUND => Code::NotFound,
        StatusCode::METHOD_NOT_ALLOWED => Code::Unimplemented,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::INSUFFICIENT_STORAGE => Code::ResourceExhausted,
        StatusCode::CONFLICT | StatusCode::GONE | StatusCode::UNPROCESSABLE_ENTITY => {
            Code::FailedPrecondition
        }
        StatusCode::UNAUTHORIZED => Code::Unauthenticated,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        StatusCode::INTERNAL_SERVER_ERROR => Code::Internal,
        StatusCode::GATEWAY_TIMEOUT | StatusCode::REQUEST_TIMEOUT => Code::DeadlineExceeded,
        StatusCode::SERVICE_UNAVAILABLE if !error.retryable => Code::FailedPrecondition,
        StatusCode::SERVICE_UNAVAILABLE if error.applied == Applied::No => Code::Unavailable,
        StatusCode::SERVICE_UNAVAILABLE => Code::DeadlineExceeded,
        _ => Code::InvalidArgument,
    }
}

impl From<OutOfMemory> for HttpError {
    fn from(OutOfMemory: OutOfMemory) -> Self {
        Self::busy("busy: too many unsent responses; try again")
    }
}
