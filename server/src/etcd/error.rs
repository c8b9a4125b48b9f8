//! Gives each error the gRPC code and the text that etcd's clients recognize it by.
//!
//! An error that etcd does not have keeps rdb's text, which says what to do about it.

use std::borrow::Cow;

use api::service::ErrorCode;
use api::txn::InvalidTxn;
use api::{Applied, Unavailable};
use axum::http::StatusCode;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::framing::txn::Undecodable;
use crate::http::error::{HttpError, grpc_code};

pub(super) const EMPTY_KEY: &str = "etcdserver: key is not provided";
pub(super) const VALUE_PROVIDED: &str = "etcdserver: value is provided";
pub(super) const LEASE_PROVIDED: &str = "etcdserver: lease is provided";
pub(super) const KEY_NOT_FOUND: &str = "etcdserver: key not found";
pub(super) const TOO_MANY_OPS: &str = "etcdserver: too many operations in txn request";
pub(super) const INVALID_SORT: &str = "etcdserver: invalid sort option";
pub(super) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
pub(super) const NO_LEADER: &str = "etcdserver: no leader";
pub(super) const TIMED_OUT: &str = "etcdserver: request timed out";

const TOO_LARGE: &str = "etcdserver: request is too large";
pub(super) const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

const NOT_ORDERED: &str = "this store is a hashed collection, but etcd's API needs an ordered one; \
    drop it with `rdbctl collections drop NAME`, and import it again with \
    `rdbctl import --from-etcd`";

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", cause.text)]
pub(super) struct Error {
    /// The error in rdb's terms, for metrics and for the gateway.
    cause: Box<HttpError>,
    /// The gRPC code, if the cause already has the text that is sent.
    code: Option<Code>,
}

impl Error {
    /// A request that this front end rejects with exactly this code and text.
    pub(super) fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { cause: HttpError::bad_request(text).into(), code: Some(code) }
    }

    pub(super) fn invalid(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::InvalidArgument, text)
    }

    pub(super) fn unimplemented(what: String) -> Self {
        Self::new(Code::Unimplemented, format!("rdb does not implement {what}"))
    }

    pub(super) fn too_large() -> Self {
        let cause = HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, TOO_LARGE);
        Self { cause: cause.into(), code: Some(Code::InvalidArgument) }
    }

    pub(super) fn stopping() -> Self {
        HttpError::from_service(&Unavailable::Stopping.into(), false).into()
    }

    pub(super) fn no_such_lease() -> Self {
        HttpError::new(StatusCode::NOT_FOUND, ErrorCode::NoSuchLease, LEASE_NOT_FOUND).into()
    }

    /// The error of a write that committed, but whose results cannot be sent. A response without
    /// them would be false: Go's mutex takes an empty range to mean that it holds the lock.
    ///
    /// No client retries after this code, or takes it to mean that nothing was written.
    pub(super) fn results_lost() -> Self {
        let text = "the transaction committed, but its results are too large or could not be read; \
                    do not repeat it, and read the keys instead";
        let cause =
            HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, ErrorCode::ResultsOmitted, text);
        Self { cause: cause.unknown().into(), code: Some(Code::Unknown) }
    }

    /// Marks the outcome as unknown, if the request may have taken effect.
    pub(super) fn unknown_if(mut self, may_have_run: bool) -> Self {
        if may_have_run {
            self.cause.applied = Applied::Unknown;
        }
        self
    }

    /// Blames the client's deadline for unavailability, if that deadline has passed.
    pub(super) fn at_deadline(self, deadline: Option<Instant>) -> Self {
        let has_passed = deadline.is_some_and(|deadline| deadline <= Instant::now());
        if has_passed && self.status().0 == Code::Unavailable {
            return self.reworded(Code::DeadlineExceeded, "context deadline exceeded");
        }
        self
    }

    pub(super) fn cause(&self) -> &HttpError {
        &self.cause
    }

    /// The code and the text that the client gets.
    pub(super) fn status(&self) -> (Code, String) {
        let cause = &*self.cause;
        let own = |code| (code, &*cause.text);
        let (code, text) = match (self.code, cause.code) {
            (Some(code), _) => own(code),
            // These are the outcomes of commands, so every attempt of a request has the same one.
            (_, ErrorCode::Compacted | ErrorCode::Dropped) => (Code::OutOfRange, COMPACTED),
            (_, ErrorCode::FutureRevision) => {
                (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
            }
            (_, ErrorCode::NoSuchKey) => (Code::InvalidArgument, KEY_NOT_FOUND),
            (_, ErrorCode::NoSuchLease) => (Code::NotFound, LEASE_NOT_FOUND),
            (_, ErrorCode::LeaseExists) => {
                (Code::FailedPrecondition, "etcdserver: lease already exists")
            }
            (_, ErrorCode::TooLarge) => own(Code::InvalidArgument),
            _ if cause.applied == Applied::Unknown => (Code::Unavailable, TIMED_OUT),
            (_, ErrorCode::Timeout | ErrorCode::OutcomeUnknown | ErrorCode::ShardMoving) => {
                (Code::Unavailable, TIMED_OUT)
            }
            (_, ErrorCode::NoLeader | ErrorCode::NotLeader) => (Code::Unavailable, NO_LEADER),
            (_, ErrorCode::Stopping) => (Code::Unavailable, "etcdserver: server stopped"),
            (_, ErrorCode::NeedsOrdered | ErrorCode::LayoutMismatch) => {
                (Code::FailedPrecondition, NOT_ORDERED)
            }
            (_, ErrorCode::NoSuchCollection) => own(Code::FailedPrecondition),
            (_, ErrorCode::Unauthenticated) => {
                (Code::InvalidArgument, "etcdserver: user name is empty")
            }
            (_, ErrorCode::Forbidden) => (Code::PermissionDenied, "etcdserver: permission denied"),
            _ => match (cause.status, grpc_code(cause)) {
                (StatusCode::INSUFFICIENT_STORAGE, code) => {
                    (code, "etcdserver: mvcc: database space exceeded")
                }
                (_, code @ Code::ResourceExhausted) => (code, "etcdserver: too many requests"),
                (_, code @ Code::Unauthenticated) => (code, "etcdserver: invalid auth token"),
                // Go's client gives up a watch after this code.
                (_, Code::DeadlineExceeded) => own(Code::Unavailable),
                (_, code) => own(code),
            },
        };
        (code, text.to_owned())
    }

    /// The error with another text, which is sent with `code`.
    pub(super) fn reworded(mut self, code: Code, text: &'static str) -> Self {
        self.cause.text = text.into();
        self.code = Some(code);
        self
    }
}

impl From<HttpError> for Error {
    fn from(cause: HttpError) -> Self {
        Self { cause: cause.into(), code: None }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, text) = error.status();
        Self::new(code, text)
    }
}

impl From<Undecodable> for Error {
    fn from(undecodable: Undecodable) -> Self {
        match undecodable {
            Undecodable::Malformed => Self::invalid(undecodable.to_string()),
            Undecodable::Invalid(invalid) => invalid.into(),
        }
    }
}

impl From<InvalidTxn> for Error {
    fn from(invalid: InvalidTxn) -> Self {
        match invalid {
            InvalidTxn::TooManyOps | InvalidTxn::TooDeep => Self::invalid(TOO_MANY_OPS),
            InvalidTxn::TooLarge | InvalidTxn::Value(_) => Self::too_large(),
            InvalidTxn::DuplicateKey(_) => {
                Self::invalid("etcdserver: duplicate key given in txn request")
            }
            other => Self::invalid(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use api::GroupId;
    use api::service::RequestError;

    use super::*;

    fn of(error: impl Into<RequestError>) -> Error {
        HttpError::from_service(&error.into(), true).into()
    }

    #[test]
    fn a_write_that_may_have_run_is_always_reported_as_timed_out() {
        let (group, timed_out) = (GroupId(1), (Code::Unavailable, TIMED_OUT.to_owned()));
        assert_eq!(of(Unavailable::Unknown { group, waited: Duration::ZERO }).status(), timed_out);
        assert_eq!(of(RequestError::IdExpired).status(), timed_out);
        for error in [of(Unavailable::NoLeader { group }), of(Unavailable::Busy { group })] {
            assert_ne!(error.status(), timed_out);
            assert_eq!(error.unknown_if(true).status(), timed_out);
        }
    }

    #[test]
    fn a_repeated_write_keeps_the_error_that_the_log_decided() {
        let error = of(RequestError::NoSuchKey).unknown_if(true);
        assert_eq!(error.status(), (Code::InvalidArgument, KEY_NOT_FOUND.to_owned()));
    }
}
