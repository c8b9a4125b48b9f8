//! Builds the request of one attempt, and classifies its result.
//!
//! Only an error response with an `Rdb-Applied` header is known to come from rdb. Any other error
//! page, such as that of a load balancer, says nothing about whether a write took effect.

use std::time::Duration;

use api::Applied;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::request::Builder;
use http::{Method, Request, StatusCode};
use serde::Deserialize;
use tokio::time::Instant;
use url::Url;

use crate::error::{Error, RATE_LIMITED, is_throttling};
use crate::response::Response;
use crate::retry::Trouble;
use crate::trace::Step;

/// The request of one attempt, or why HTTP cannot express it.
pub(crate) type HttpRequest = http::Result<Request<Bytes>>;

/// The result of one attempt.
#[derive(Debug)]
pub(crate) enum Attempt {
    Success(Response),
    /// The condition did not hold. The response contains the current row.
    Mismatch(Response),
    Failed(Failed),
}

/// An attempt that failed.
#[derive(Clone, Debug)]
pub(crate) struct Failed {
    pub(crate) trouble: Trouble,
    /// The HTTP status, or 0 if there was no response.
    pub(crate) status: u16,
    pub(crate) code: String,
    pub(crate) message: String,
    /// How long the node's rate limit will reject the request.
    pub(crate) retry_after: Option<Duration>,
}

/// The fields of a problem document (RFC 9457) that the client uses.
#[derive(Deserialize)]
struct Problem {
    code: String,
    detail: String,
    retryable: bool,
}

/// A complete HTTP response.
pub(crate) struct Received {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
    /// An instant just before the request was sent.
    pub(crate) sent: Instant,
}

/// Begins a request.
pub(crate) fn begin(method: Method, url: &Url) -> Builder {
    Request::builder().method(method).uri(url.as_str())
}

pub(crate) fn get(url: &Url) -> HttpRequest {
    begin(Method::GET, url).body(Bytes::new())
}

/// Adds a JSON body, the idempotency key and the server-side timeout to a request.
pub(crate) fn command(request: Builder, body: &[u8], key: &str, timeout: Duration) -> HttpRequest {
    // Shorter than our own timeout, so that the node's report of the outcome still arrives.
    let server_timeout_ms = timeout.mul_f64(0.9).as_millis().max(1);
    request
        .header(CONTENT_TYPE, "application/json")
        .header("idempotency-key", key)
        .header("rdb-timeout-ms", server_timeout_ms.to_string())
        .body(Bytes::copy_from_slice(body))
}

/// Returns the failure for a status code that no node sends on the requested route.
pub(crate) fn wrong_status(status: StatusCode) -> Failed {
    lost(status.as_u16(), &format!("HTTP {status}"))
}

/// Classifies a response from `/command` as a success, a failed condition or an error.
pub(crate) fn classify(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Attempt {
    let content = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let json = content.is_some_and(|content| content.starts_with("application/json"));
    match (status, json) {
        (StatusCode::OK, _) => parse_response(headers, body, Attempt::Success),
        (StatusCode::CONFLICT, true) => parse_response(headers, body, Attempt::Mismatch),
        _ => Attempt::Failed(parse_error(status, headers, body)),
    }
}

fn parse_response(headers: &HeaderMap, body: &[u8], variant: fn(Response) -> Attempt) -> Attempt {
    match Response::read(headers, body) {
        Ok(response) => variant(response),
        Err(error) => Attempt::Failed(Failed::garbled(&error.to_string())),
    }
}

/// Parses an error response.
pub(crate) fn parse_error(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Failed {
    let applied = match headers.get("rdb-applied").map(|value| value.as_bytes()) {
        Some(b"no") => Applied::No,
        Some(b"unknown") => Applied::Unknown,
        None if is_unknown_path(status, headers) => Applied::No,
        _ => return lost(status.as_u16(), &format!("HTTP {status} from a proxy or other server")),
    };
    let problem = serde_json::from_slice(body).unwrap_or_else(|_| Problem {
        code: "http_error".to_owned(),
        detail: plain_detail(body).unwrap_or_else(|| format!("HTTP {status}")),
        retryable: status.is_server_error(),
    });
    let is_busy = status == StatusCode::TOO_MANY_REQUESTS;
    let trouble = Trouble::from_response(applied, is_busy, problem.retryable);
    let Problem { code, detail: message, .. } = problem;
    let seconds = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    // Only a rate limit has a known end. With other errors the header is a constant, and backoff
    // finds the end of an election much sooner.
    let seconds: Option<u32> = seconds.filter(|_| code == RATE_LIMITED);
    let retry_after = seconds.map(|seconds| Duration::from_secs(seconds.into()));
    Failed { trouble, status: status.as_u16(), code, message, retry_after }
}

/// Whether a node has no route for the path, as when a name in it is empty. No retry can help.
pub(crate) fn is_unknown_path(status: StatusCode, headers: &HeaderMap) -> bool {
    status == StatusCode::NOT_FOUND && headers.contains_key("rdb-served-by")
}

/// Returns an error's body if that is one short sentence, like the one for HTTP on a TLS port.
fn plain_detail(body: &[u8]) -> Option<String> {
    const BYTES_MAX: usize = 200;
    let text = str::from_utf8(body).ok()?.trim();
    let is_sentence = text.starts_with(char::is_alphabetic) && !text.contains(char::is_control);
    (is_sentence && text.len() <= BYTES_MAX).then(|| text.to_owned())
}

/// Returns the failure for a request that HTTP cannot express, such as one with an overlong URL.
pub(crate) fn unsendable(error: &http::Error) -> Failed {
    let message = format!("the request cannot be sent: {error}");
    Failed { status: 400, ..Failed::new(Trouble::Final(Applied::No), "bad_request", &message) }
}

/// Returns the failure for a connection that has broken after the request may have been sent.
pub(crate) fn broken(error: &dyn std::error::Error) -> Failed {
    lost(0, &cause(error))
}

pub(crate) fn unreachable(message: &str) -> Failed {
    Failed::new(Trouble::Unreachable, "unreachable", message)
}

pub(crate) fn lost(status: u16, message: &str) -> Failed {
    Failed { status, ..Failed::new(Trouble::Lost, "no_answer", message) }
}

/// Formats the error with all its sources, because the outermost message rarely names the cause.
fn cause(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

/// Formats the last of the error's sources.
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

impl Failed {
    /// Creates a failure without an HTTP status.
    pub(crate) fn new(trouble: Trouble, code: &str, message: &str) -> Self {
        Self {
            trouble,
            status: 0,
            code: code.to_owned(),
            message: message.to_owned(),
            retry_after: None,
        }
    }

    /// Creates the failure for a response that cannot be parsed.
    pub(crate) fn garbled(message: &str) -> Self {
        Self::new(Trouble::Final(Applied::Unknown), "garbled", message)
    }

    /// Whether a limit of the caller's role rejected the attempt.
    pub(crate) fn is_throttled(&self) -> bool {
        self.trouble == Trouble::Busy && is_throttling(&self.code)
    }

    /// Describes this failure for the trace callback.
    pub(crate) fn step<'s>(&'s self, endpoint: &'s str, again: Option<Duration>) -> Step<'s> {
        Step::Failed { endpoint, code: &self.code, message: &self.message, again }
    }

    /// Converts the last failure of a call into the call's error. `unknown` says whether any
    /// attempt of the call may have taken effect.
    pub(crate) fn into_error(self, unknown: bool) -> Error {
        let Self { trouble, status, code, message, .. } = self;
        // These statuses depend only on the request, so earlier attempts were rejected too. 400
        // and 413 also depend on the node's release and limits.
        let always = matches!(status, 405 | 422);
        match trouble {
            Trouble::Final(Applied::No) if always || !unknown => {
                Error::Rejected { status, code, message }
            }
            _ if code == "garbled" => Error::Garbled { message },
            _ if unknown => Error::Unknown { code, message },
            _ => Error::NotApplied { code, message },
        }
    }
}
