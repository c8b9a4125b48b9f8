//! Sends requests to the routes under `/v1`.

use std::time::Duration;

use api::ShardId;
use api::auth::ADMIN_CODE_HEADER;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::{HeaderName, Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::sleep;
use url::Url;

use crate::attempt::{Failed, Received, begin, command, get, parse_error};
use crate::builder::secret;
use crate::error::Error;
use crate::handle::Client;
use crate::response::{header, json};
use crate::retry::Trouble;

/// How long other endpoints may take to respond to a poll after the first one has.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);

/// The bytes that are percent-encoded in a path segment: all but RFC 3986's unreserved ones.
pub(crate) const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A request to a route under `/v1`.
pub(crate) struct RestRequest<'r> {
    /// The name of the request in traces.
    pub(crate) what: &'r str,
    pub(crate) method: Method,
    pub(crate) path: &'r [&'r str],
    pub(crate) query: &'r [(&'r str, &'r str)],
    /// Further query parameters, whose values may be any bytes.
    pub(crate) byte_query: &'r [(&'static str, Bytes)],
    /// An `If-Match` or `If-None-Match` header.
    pub(crate) precondition: Option<(HeaderName, String)>,
    /// The JSON body, or `Value::Null` to send none.
    pub(crate) body: Value,
    /// The one-time admin code of one of the endpoints.
    pub(crate) code: Option<&'r str>,
    /// The key of the row that the request addresses below `path`.
    pub(crate) key: Option<&'r [u8]>,
    /// The body to send if there is no JSON body.
    pub(crate) raw: &'r [u8],
    /// The collection whose leader for `key` should get the first attempt.
    pub(crate) collection: Option<&'r str>,
    /// Whether a failure may be reported like that of a read, because repeating is harmless.
    pub(crate) is_repeatable: bool,
}

impl<'r> RestRequest<'r> {
    pub(crate) fn new(what: &'r str, method: Method, path: &'r [&'r str]) -> Self {
        Self {
            what,
            method,
            path,
            query: &[],
            byte_query: &[],
            precondition: None,
            body: Value::Null,
            code: None,
            key: None,
            raw: &[],
            collection: None,
            is_repeatable: false,
        }
    }

    /// Sends the request to the leader of an ordered collection, if the leader is known.
    pub(crate) fn ordered(self, collection: &'r str) -> Self {
        Self { collection: Some(collection), ..self }
    }

    /// Addresses one row. A missing row and a failed precondition are then results, not errors.
    pub(crate) fn row(self, collection: &'r str, key: &'r [u8]) -> Self {
        Self { collection: Some(collection), key: Some(key), ..self }
    }

    fn url(&self, endpoint: Url) -> Url {
        let pair = |name: &str, value: &[u8]| format!("{name}={}", percent_encode(value, RESERVED));
        let mut url = at(endpoint, self.path);
        let mut query = Vec::new();
        match self.key {
            Some(key) if str::from_utf8(key).is_ok_and(is_dot_segment) => {
                query.push(pair("key", key));
            }
            Some(key) => url.set_path(&format!("{}/{}", url.path(), percent_encode(key, RESERVED))),
            None => {}
        }
        query.extend(self.query.iter().map(|(name, value)| pair(name, value.as_bytes())));
        query.extend(self.byte_query.iter().map(|(name, value)| pair(name, value)));
        if !query.is_empty() {
            url.set_query(Some(&query.join("&")));
        }
        url
    }

    /// Whether the response has the request's result, which also settles all earlier attempts.
    fn is_settled_by(&self, response: &Received) -> bool {
        let is_about_row = self.key.is_some() && response.headers.contains_key("rdb-version");
        match response.status {
            StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED => is_about_row,
            status => status.is_success(),
        }
    }
}

impl Client {
    /// Sends a request with retries, and parses the response as JSON.
    pub(crate) async fn manage<T: DeserializeOwned>(
        &self,
        request: RestRequest<'_>,
    ) -> Result<T, Error> {
        json(&self.send(request).await?)
    }

    /// Gets `path` from all endpoints at once, without retries. Returns the valid responses that
    /// arrive soon after the first.
    pub(crate) async fn poll_endpoints<T: DeserializeOwned>(&self, path: &[&str]) -> Vec<T> {
        let shared = &*self.shared;
        let requests = shared.endpoints.iter().map(|endpoint| async move {
            let request = |url| get(&at(url, path));
            let received = endpoint.send_to_any(request, shared.terms()).await.ok()?;
            json::<T>(&received.body).ok()
        });
        let mut requests: FuturesUnordered<_> = requests.collect();
        while let Some(response) = requests.next().await {
            let Some(first) = response else { continue };
            let others: Vec<_> = requests.take_until(sleep(STRAGGLER_TIMEOUT)).collect().await;
            return [first].into_iter().chain(others.into_iter().flatten()).collect();
        }
        Vec::new()
    }

    /// Sends a request with retries under one idempotency key, and returns the response body.
    pub(crate) async fn send(&self, request: RestRequest<'_>) -> Result<Vec<u8>, Error> {
        Ok(self.exchange(request).await?.body)
    }

    /// Like [`Self::send`], but returns the whole response.
    pub(crate) async fn exchange(&self, request: RestRequest<'_>) -> Result<Received, Error> {
        check_path(request.path)?;
        let shared = &*self.shared;

        let json = (!request.body.is_null()).then(|| request.body.to_string());
        let body = json.as_ref().map_or(request.raw, String::as_bytes);
        let build = |endpoint, key: &str, timeout| {
            let mut attempt = begin(request.method.clone(), &request.url(endpoint));
            if let Some(code) = request.code {
                attempt = attempt.header(ADMIN_CODE_HEADER, secret(code));
            }
            if let Some((name, value)) = &request.precondition {
                attempt = attempt.header(name, value);
            }
            command(attempt, body, key, timeout)
        };

        let mut errors = ErrorHistory { last: None, endpoints: shared.endpoints.len() };
        let read = |endpoint, response: Received| {
            if !request.is_settled_by(&response) {
                return Err(errors.record(&response));
            }
            shared.prefer(endpoint);
            shared.record_leader(endpoint, &response.headers);
            if let Some(collection) = request.collection
                && let Some(key) = request.key
                && let Some(shard) = header(&response.headers, "rdb-shard")
            {
                shared.leaders.learn_layout(collection, key, ShardId(shard));
            }
            Ok(Ok(response))
        };

        let is_dry_run = request.query.contains(&("dry_run", "true"));
        let reads = request.is_repeatable || is_dry_run || request.method.is_safe();
        let first = self.leader_for(&request).unwrap_or_else(|| shared.preferred());
        let result = self.retry(request.what, reads, first, build, read).await;
        match (result, errors.last) {
            // Prefer a node's own error to that of a dead endpoint that came last.
            (Err(Error::NotApplied { .. }), Some(last)) => Err(last.into_error(false)),
            (result, _) => result,
        }
    }

    /// Returns the endpoint of the request's leader, if it is known. A stale read needs none.
    fn leader_for(&self, request: &RestRequest<'_>) -> Option<usize> {
        let is_stale_read = self.stale && request.key.is_some() && request.method.is_safe();
        let collection = request.collection.filter(|_| !is_stale_read)?;
        self.shared.leaders.endpoint(collection, request.key.unwrap_or_default())
    }
}

/// The error responses that one call has received.
struct ErrorHistory {
    /// The last error response.
    last: Option<Failed>,
    /// The number of endpoints that have not rejected the admin code yet. Only one accepts it.
    endpoints: usize,
}

impl ErrorHistory {
    /// Records an error response, and classifies it for the retry policy.
    fn record(&mut self, response: &Received) -> Failed {
        let mut failed = parse_error(response.status, &response.headers, &response.body);
        self.last = Some(failed.clone());

        if failed.code == "wrong_code" && self.endpoints > 1 {
            self.endpoints -= 1;
            failed.trouble = Trouble::Unavailable(failed.trouble.applied());
        }
        failed
    }
}

/// Rejects a path with a segment that a URL cannot carry.
pub(crate) fn check_path(path: &[&str]) -> Result<(), Error> {
    let Some(name) = path.iter().find(|name| is_dot_segment(name)) else { return Ok(()) };
    let message = format!("`{name}` is not a valid name");
    Err(Error::Rejected { status: 400, code: "bad_request".to_owned(), message })
}

/// Whether URL parsers remove this name from a path, even when it is percent-encoded.
pub(crate) fn is_dot_segment(name: &str) -> bool {
    matches!(name, "." | "..")
}

/// Returns the URL of `path` under `/v1` at the endpoint `url`.
pub(crate) fn at(mut url: Url, path: &[&str]) -> Url {
    // `Url::path_segments_mut` would drop tab, CR and LF instead of encoding them.
    let segments: Vec<_> =
        path.iter().map(|name| utf8_percent_encode(name, RESERVED).to_string()).collect();
    url.set_path(&format!("/v1/{}", segments.join("/")));
    url
}
