//! Refusal: the gateway's own errors, as plain text like the proxy's or as a gRPC status.

use http_body_util::Full;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{HeaderMap, Response, StatusCode};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::Body;
use crate::answer::Answer;

/// Whether the request took effect: `no` or `unknown`.
const APPLIED: HeaderName = HeaderName::from_static("rdb-applied");

/// Why a request has no answer of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    status: StatusCode,
    /// The gRPC code. Libraries retry `Unavailable` automatically, so it is never used for a
    /// request that may have taken effect.
    code: Code,
    applied: &'static str,
    text: &'static str,
}

/// The client hung up in the middle of its request.
pub(crate) const CUT_SHORT: Refusal = Refusal {
    status: StatusCode::BAD_REQUEST,
    code: Code::Cancelled,
    applied: "no",
    text: "the request's body ends early",
};

/// The client took too long to send its request.
pub(crate) const TOO_SLOW: Refusal = Refusal {
    status: StatusCode::REQUEST_TIMEOUT,
    code: Code::DeadlineExceeded,
    applied: "no",
    text: "the request's body did not arrive within 30 s",
};

/// Nothing was sent to any node.
pub(crate) const UNREACHABLE: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    code: Code::Unavailable,
    applied: "no",
    text: "no node can be reached; nothing has happened: try again",
};

/// Whoever had the request is gone, and nobody else could answer.
pub(crate) const LOST: Refusal = Refusal {
    status: StatusCode::BAD_GATEWAY,
    code: Code::DeadlineExceeded,
    applied: "unknown",
    text: "outcome unknown: the node that had the request is gone; repeat under the same \
           Idempotency-Key",
};

/// Whoever has the request does not answer.
pub(crate) const LATE: Refusal = Refusal {
    status: StatusCode::GATEWAY_TIMEOUT,
    code: Code::DeadlineExceeded,
    applied: "unknown",
    text: "outcome unknown: no answer within 12 s; repeat under the same Idempotency-Key",
};

/// There is an answer, and no memory for it.
pub(crate) const TOO_LONG: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    code: Code::DeadlineExceeded,
    applied: "unknown",
    text: "outcome unknown: too many long answers at once; repeat under the same \
           Idempotency-Key",
};

impl Refusal {
    /// The answer to a request, or to a call over gRPC.
    pub(crate) fn answer(self, is_grpc: bool) -> Answer {
        let Self { status, code, applied, text } = self;
        let applied = HeaderValue::from_static(applied);
        if is_grpc {
            let trailers = MetadataMap::from_headers(HeaderMap::from_iter([(APPLIED, applied)]));
            return Status::with_metadata(code, text, trailers).into_http();
        }
        let mut answer = Response::new(Body::new(Full::from(text)));
        *answer.status_mut() = status;
        let headers = answer.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        headers.insert(APPLIED, applied);
        if self == UNREACHABLE {
            headers.insert(RETRY_AFTER, 1.into());
        }
        answer
    }
}
