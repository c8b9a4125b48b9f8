//! A node's HTTP response, and what it implies about the effect of a write.

use std::time::Duration;

use bytes::Bytes;
use reqwest::header::HeaderMap;
use serde_json::Value;

/// The result of a request.
pub type Reply = Result<Response, NoResponse>;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// How long the request took.
    pub took: Duration,
}

/// Why there is no response.
#[derive(Clone, Debug)]
pub struct NoResponse {
    /// Whether a connection was made. If not, the request did not reach the node.
    pub connected: bool,
    /// The HTTP client's error.
    pub why: String,
}

/// Whether a write happened, as far as its client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The write was applied.
    Done,
    /// The write was not applied, and never will be.
    None,
    /// The write may have been applied, or may be applied later.
    Unknown,
}

/// The three fields of rdbv2's responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Triple {
    /// The collection.
    pub collection: String,
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
}

impl Response {
    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error} in response {}: {}", self.status, self.text()))
    }

    /// The body as rdbv2's three fields, from a successful response.
    pub fn triple(&self) -> Triple {
        assert_eq!(self.status, 200, "{}", self.text());
        Triple::of(&self.json())
    }

    /// A header as text; empty if there is none.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Whether it is the response of an earlier request with the same id.
    pub fn is_replay(&self) -> bool {
        self.header("rdb-replay") == "true"
    }

    /// The group that served it.
    pub fn group(&self) -> Option<u32> {
        self.header("rdb-group").parse().ok()
    }

    /// The row's version.
    pub fn version(&self) -> Option<u64> {
        self.header("rdb-version").parse().ok()
    }

    /// What the response implies about the effect of a write.
    pub fn effect(&self) -> Effect {
        match (self.status, self.header("rdb-applied")) {
            (200..300, _) => Effect::Done,
            (_, "no") => Effect::None,
            (_, "unknown") => Effect::Unknown,
            (status, other) => panic!(
                "error {status} must say whether the write took effect, but Rdb-Applied is \
                 {other:?}: {}",
                self.text()
            ),
        }
    }
}

impl NoResponse {
    /// What is known about the effect of the write.
    pub fn effect(&self) -> Effect {
        if self.connected { Effect::Unknown } else { Effect::None }
    }
}

/// What is known about the effect of a write after `reply`.
pub fn effect(reply: &Reply) -> Effect {
    match reply {
        Ok(response) => response.effect(),
        Err(none) => none.effect(),
    }
}

impl Triple {
    /// A triple of these fields.
    pub fn new(collection: &str, key: &str, value: &str) -> Self {
        Self { collection: collection.to_owned(), key: key.to_owned(), value: value.to_owned() }
    }

    /// Reads the three fields, which are always there, as strings.
    pub fn of(json: &Value) -> Self {
        let field = |name: &str| {
            let text = json.get(name).and_then(Value::as_str);
            text.unwrap_or_else(|| panic!("no text `{name}` in {json}")).to_owned()
        };
        Self { collection: field("collection"), key: field("key"), value: field("value") }
    }
}
