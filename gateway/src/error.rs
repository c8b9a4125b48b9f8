//! The gateway's own errors, rendered in the format of the request's route or as a gRPC status.

use api::service::ErrorCode;
use api::wire::error::{Format, Problem};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{HeaderMap, Response, StatusCode};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::Body;
use crate::response::HttpResponse;

/// The header that says whether the request took effect: `no` or `unknown`.
pub(crate) const APPLIED: HeaderName = HeaderName::from_static("rdb-applied");

/// The headers that carry the error code over HTTP and over gRPC.
pub(crate) const ERROR: HeaderName = HeaderName::from_static("rdb-error");
pub(crate) const GRPC_ERROR: HeaderName = HeaderName::from_static("rdb-code");

/// An error that the gateway returns in place of a node's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GatewayError {
    status: StatusCode,
    /// The gRPC code. Libraries retry `Unavailable` automatically, so it is never used for a
    /// request that may have taken effect, except in etcd's API.
    grpc_code: Code,
    code: ErrorCode,
    applied: &'static str,
    text: &'static str,
}

/// The client disconnected in the middle of its request.
pub(crate) const INCOMPLETE_BODY: GatewayError = GatewayError {
    status: StatusCode::BAD_REQUEST,
    grpc_code: Code::Cancelled,
    code: ErrorCode::BadRequest,
    applied: "no",
    text: "the request body is incomplete",
};

/// The client took too long to send its request.
pub(crate) const SLOW_BODY: GatewayError = GatewayError {
    status: StatusCode::REQUEST_TIMEOUT,
    grpc_code: Code::DeadlineExceeded,
    code: ErrorCode::BodyTimeout,
    applied: "no",
    text: "the request body did not arrive within 30 s",
};

/// The proxy sent a watch to the gateway, which buffers whole responses.
pub(crate) const WATCH: GatewayError = GatewayError {
    status: StatusCode::BAD_REQUEST,
    grpc_code: Code::FailedPrecondition,
    code: ErrorCode::BadRequest,
    applied: "no",
    text: "the gateway cannot relay a watch; configure the proxy to send it directly to a node",
};

/// Nothing was sent to any node.
pub(crate) const UNREACHABLE: GatewayError = GatewayError {
    status: StatusCode::SERVICE_UNAVAILABLE,
    grpc_code: Code::Unavailable,
    code: ErrorCode::NoNode,
    applied: "no",
    text: "no node is reachable, so the request was not applied; try again",
};

/// The connection to the node that had the request was lost, and no retry succeeded.
pub(crate) const LOST: GatewayError = GatewayError {
    status: StatusCode::BAD_GATEWAY,
    grpc_code: Code::DeadlineExceeded,
    code: ErrorCode::OutcomeUnknown,
    applied: "unknown",
    text: "outcome unknown: lost the connection to the node; retry with the same Idempotency-Key",
};

/// The node that has the request did not respond in time.
pub(crate) const TIMED_OUT: GatewayError = GatewayError {
    status: StatusCode::GATEWAY_TIMEOUT,
    grpc_code: Code::DeadlineExceeded,
    code: ErrorCode::OutcomeUnknown,
    applied: "unknown",
    text: "outcome unknown: no response within 12 s; retry with the same Idempotency-Key",
};

/// The node's response does not fit the memory budget.
pub(crate) const TOO_LONG: GatewayError = GatewayError {
    status: StatusCode::SERVICE_UNAVAILABLE,
    grpc_code: Code::DeadlineExceeded,
    code: ErrorCode::OutcomeUnknown,
    applied: "unknown",
    text: "outcome unknown: too many large responses in flight; retry with the same \
           Idempotency-Key",
};

/// Like [`TOO_LONG`], for a request that succeeded, and so must not look like a timeout.
pub(crate) const RESULTS_TOO_LONG: GatewayError = GatewayError {
    grpc_code: Code::Unknown,
    text: "the request succeeded, but the proxy has no memory for its results; to get them, retry \
           with the same Idempotency-Key",
    ..TOO_LONG
};

impl GatewayError {
    /// Renders the error as the response to an HTTP request.
    pub(crate) fn http(self, format: Format) -> HttpResponse {
        let problem = Problem {
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: self.text,
            code: self.code.as_str(),
            applied: self.applied,
            retryable: self.status != StatusCode::BAD_REQUEST,
            ..Problem::default()
        };
        let (media_type, body) = format.render(&problem, self.grpc_code);
        self.response(media_type, body.into())
    }

    /// The same error with etcd's code and text. etcd's Go client does not repeat a write after
    /// `Unavailable`, and recognizes errors by their text.
    pub(crate) fn for_etcd(self) -> Self {
        let text = match self.grpc_code {
            Code::Unavailable => "etcdserver: no leader",
            Code::DeadlineExceeded => "etcdserver: request timed out",
            _ => return self,
        };
        Self { status: StatusCode::SERVICE_UNAVAILABLE, grpc_code: Code::Unavailable, text, ..self }
    }

    /// Renders the error as etcd's JSON gateway does. No text has a character that JSON escapes.
    pub(crate) fn etcd_json(self) -> HttpResponse {
        let text = self.text;
        let code = self.grpc_code as i32;
        let body = format!(r#"{{"error":"{text}","code":{code},"message":"{text}"}}"#);
        self.response("application/json", body.into())
    }

    fn response(self, media_type: &'static str, body: Bytes) -> HttpResponse {
        let mut response = Response::new(Body::new(Full::from(body)));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        *headers = self.headers(ERROR);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, 1.into());
        }
        response
    }

    /// Renders the error as the response to a gRPC call.
    pub(crate) fn grpc(self) -> HttpResponse {
        let trailers = MetadataMap::from_headers(self.headers(GRPC_ERROR));
        Status::with_metadata(self.grpc_code, self.text, trailers).into_http()
    }

    fn headers(self, error: HeaderName) -> HeaderMap {
        let headers = [(error, self.code.as_str()), (APPLIED, self.applied)];
        headers.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))).collect()
    }
}
