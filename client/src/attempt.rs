//! Attempt: one request to one node, and what became of it.
//!
//! Only an answer with `Rdb-Applied` is a refusal by a node of ours; an error
//! page of something in between proves nothing about the write.

use std::time::Duration;

use api::Applied;
use reqwest::header::{ACCEPT, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use reqwest::{RequestBuilder, StatusCode};
use serde::Deserialize;

use crate::answer::Answer;
use crate::error::{Error, RATE_LIMITED, is_throttling};
use crate::retry::Trouble;
use crate::trace::Step;

/// The longest answer that is read: a page of rows in which all is escaped.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Failures are wanted as problems, for their codes.
const ACCEPTED: &str = "application/json, application/problem+json";

/// What became of an attempt.
#[derive(Debug)]
pub(crate) enum Attempt {
    Answered(Answer),
    /// The condition did not hold; the answer has the present row.
    Mismatch(Answer),
    Failed(Failed),
}

/// An attempt that failed.
#[derive(Clone, Debug)]
pub(crate) struct Failed {
    pub(crate) trouble: Trouble,
    /// 0 if there was no answer.
    pub(crate) status: u16,
    pub(crate) code: String,
    pub(crate) message: String,
    /// How long the node's rate limit will reject the request.
    pub(crate) retry_after: Option<Duration>,
}

/// The part of a problem body that matters here.
#[derive(Deserialize)]
struct Problem {
    code: String,
    detail: String,
    retryable: bool,
}

/// A complete HTTP answer.
pub(crate) struct Received {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

/// Makes `post` a request with a JSON body that the node is to answer within `patience`.
pub(crate) fn command(
    post: RequestBuilder,
    body: &[u8],
    key: &str,
    patience: Duration,
) -> RequestBuilder {
    // Shorter than our own timeout, so that the node's report of the outcome still arrives.
    let asked = patience.mul_f64(0.9).as_millis().max(1);
    post.header(CONTENT_TYPE, "application/json")
        .header("idempotency-key", key)
        .header("rdb-timeout-ms", asked.to_string())
        .body(body.to_vec())
}

/// Sends a request and reads its answer, within `patience`.
pub(crate) async fn send(request: RequestBuilder, patience: Duration) -> Result<Received, Failed> {
    let sent = request.timeout(patience).header(ACCEPT, ACCEPTED).send().await;
    let mut response = sent.map_err(|error| not_answered(&error))?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| not_answered(&error))? {
        if body.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(lost(0, "the answer is too long"));
        }
        body.extend_from_slice(&chunk);
    }
    let headers = std::mem::take(response.headers_mut());
    Ok(Received { status: response.status(), headers, body })
}

/// An answer whose status no node gives there.
pub(crate) fn wrong_status(status: StatusCode) -> Failed {
    lost(status.as_u16(), &format!("HTTP {status}"))
}

/// What an answer says became of the attempt.
pub(crate) fn judge(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Attempt {
    let content = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let json = content.is_some_and(|content| content.starts_with("application/json"));
    match (status, json) {
        (StatusCode::OK, _) => answered(headers, body, Attempt::Answered),
        (StatusCode::CONFLICT, true) => answered(headers, body, Attempt::Mismatch),
        _ => Attempt::Failed(refused(status, headers, body)),
    }
}

fn answered(headers: &HeaderMap, body: &[u8], as_what: fn(Answer) -> Attempt) -> Attempt {
    match Answer::read(headers, body) {
        Ok(answer) => as_what(answer),
        Err(error) => Attempt::Failed(Failed::garbled(&error.to_string())),
    }
}

/// What an answer that is no success says.
pub(crate) fn refused(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Failed {
    let applied = match headers.get("rdb-applied").map(|value| value.as_bytes()) {
        Some(b"no") => Applied::No,
        Some(b"unknown") => Applied::Unknown,
        _ => return lost(status.as_u16(), &format!("HTTP {status} from something in between")),
    };
    let problem = serde_json::from_slice(body).unwrap_or_else(|_| Problem {
        code: "http_error".to_owned(),
        detail: format!("HTTP {status}"),
        retryable: status.is_server_error(),
    });
    let is_busy = status == StatusCode::TOO_MANY_REQUESTS;
    let trouble = Trouble::refused(applied, is_busy, problem.retryable);
    let Problem { code, detail: message, .. } = problem;
    let seconds = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    // Only a rate limit has a known end. With other errors the header is a constant, and backoff
    // finds the end of an election much sooner.
    let seconds: Option<u32> = seconds.filter(|_| code == RATE_LIMITED);
    let retry_after = seconds.map(|seconds| Duration::from_secs(seconds.into()));
    Failed { trouble, status: status.as_u16(), code, message, retry_after }
}

fn not_answered(error: &reqwest::Error) -> Failed {
    if error.is_connect() {
        return Failed::new(Trouble::Unreachable, "unreachable", &cause(error));
    }
    lost(0, &cause(error))
}

fn lost(status: u16, message: &str) -> Failed {
    Failed { status, ..Failed::new(Trouble::Lost, "no_answer", message) }
}

/// The error with its causes: the outermost alone says little.
fn cause(error: &reqwest::Error) -> String {
    let mut text = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

impl Failed {
    /// A failure without an HTTP status.
    pub(crate) fn new(trouble: Trouble, code: &str, message: &str) -> Self {
        let (code, message) = (code.to_owned(), message.to_owned());
        Self { trouble, status: 0, code, message, retry_after: None }
    }

    /// An answer that cannot be read.
    pub(crate) fn garbled(message: &str) -> Self {
        Self::new(Trouble::Final(Applied::Unknown), "garbled", message)
    }

    /// Whether a limit of the caller's role rejected the attempt.
    pub(crate) fn is_throttled(&self) -> bool {
        self.trouble == Trouble::Busy && is_throttling(&self.code)
    }

    /// What a trace says of it.
    pub(crate) fn step<'s>(&'s self, endpoint: &'s str, again: Option<Duration>) -> Step<'s> {
        Step::Failed { endpoint, code: &self.code, message: &self.message, again }
    }

    /// What the call comes to if no further attempt is made. `unknown`: an
    /// attempt of the same call may have taken effect.
    pub(crate) fn into_error(self, unknown: bool) -> Error {
        let Self { trouble, status, code, message, .. } = self;
        // Judged from the request alone, so every attempt was refused alike.
        let always = matches!(status, 400 | 405 | 413 | 422);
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
