//! The body of an HTTP error, in the format of its route. Nodes and the gateway share it.

use serde::Serialize;
use serde_json::to_string;
use tonic::Code;
use tonic::codegen::http::HeaderMap;

use super::headers;

/// The media type of a problem document.
const PROBLEM_JSON: &str = "application/problem+json";

/// How an error is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The message alone, as rdbv2's clients expect it.
    Text,
    /// A [`Problem`].
    Problem,
    /// A [`RavelError`].
    Ravel,
    /// A [`DkvError`].
    Dkv,
}

/// A problem document (RFC 9457).
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Problem<'p> {
    /// The reason phrase of `status`.
    pub title: &'static str,
    /// The HTTP status code.
    pub status: u16,
    /// The error message.
    pub detail: &'p str,
    /// The error code, which is stable across releases.
    pub code: &'static str,
    /// Whether the request took effect: `no` or `unknown`.
    #[cfg_attr(feature = "schema", schemars(with = "crate::Applied"))]
    pub applied: &'static str,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// The limit that the request exceeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// The setting that changes `limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setting: Option<&'static str>,
    /// The permission that the principal lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::auth::Permission>"))]
    pub missing: Option<&'static str>,
    /// The oldest revision that can be read, if the requested one is compacted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_revision: Option<u64>,
}

/// An error as a problem document (RFC 9457).
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Problem"))]
pub struct ProblemBody<'p> {
    /// Always `about:blank`. Use `code` to tell errors apart.
    r#type: &'static str,
    #[serde(flatten)]
    problem: &'p Problem<'p>,
}

/// An error in Ravel's format.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RavelError<'p> {
    /// The error message.
    error: &'p str,
}

/// An error in dkv's format.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DkvError<'p> {
    /// The gRPC status code.
    code: i32,
    /// Always empty.
    #[cfg_attr(feature = "schema", schemars(with = "[serde_json::Value]", extend("items" = {})))]
    details: [(); 0],
    /// The error message.
    message: &'p str,
}

impl Format {
    /// The format of errors for a request with this path and these headers.
    pub fn for_request(path: &str, request: &HeaderMap) -> Self {
        let mut segments = path.split('/').skip(1);
        match (segments.next(), segments.next()) {
            (
                Some("v1"),
                Some(
                    "kv" | "auth" | "backups" | "collections" | "txn" | "batch" | "watch"
                    | "leases" | "locks",
                ),
            ) => Self::Problem,
            (Some("put" | "get" | "delete"), None) => Self::Ravel,
            (Some("v0"), Some(_)) => Self::Dkv,
            _ if headers::quality(request, PROBLEM_JSON) > 0 => Self::Problem,
            _ => Self::Text,
        }
    }

    /// The media type and body for `problem`, whose gRPC code is `code`.
    ///
    /// # Panics
    ///
    /// Never: the bodies have only strings and numbers.
    pub fn render(self, problem: &Problem<'_>, code: Code) -> (&'static str, String) {
        let json = "application/json";
        let message = problem.detail;
        let (media_type, body) = match self {
            Self::Text => return ("text/plain; charset=utf-8", message.to_owned()),
            Self::Problem => {
                (PROBLEM_JSON, to_string(&ProblemBody { r#type: "about:blank", problem }))
            }
            Self::Ravel => (json, to_string(&RavelError { error: message })),
            Self::Dkv => (json, to_string(&DkvError { code: code.into(), details: [], message })),
        };
        (media_type, body.expect("an error body has only strings and numbers"))
    }
}

#[cfg(test)]
mod tests {
    use tonic::codegen::http::header::ACCEPT;

    use super::*;

    #[test]
    fn the_route_decides_the_format_and_accept_only_replaces_text() {
        for (path, accept, format) in [
            ("/v1/kv/c/k", "*/*", Format::Problem),
            ("/v1/backups", "text/plain", Format::Problem),
            ("/get", PROBLEM_JSON, Format::Ravel),
            ("/v0/kv", PROBLEM_JSON, Format::Dkv),
            ("/command", "*/*", Format::Text),
            ("/command", "application/json", Format::Text),
            ("/command", "application/json, Application/Problem+JSON;q=0.9", Format::Problem),
            ("/command", "application/problem+json; q=0.0", Format::Text),
        ] {
            let request = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            assert_eq!(Format::for_request(path, &request), format, "{path} for {accept}");
        }
    }
}
