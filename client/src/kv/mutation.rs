//! Sends a change of one row over REST, or through `/command` where REST cannot express it.

use std::time::Duration;

use api::row::{LeaseId, Lifetime};
use bytes::Bytes;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{Method, StatusCode};

use super::{Kv, Updated, parameter};
use crate::entry::millis;
use crate::error::Error;
use crate::manage::{RestRequest, is_dot_segment};
use crate::request::Payload;
use crate::response::{Written, header, missing_version};
use crate::row::Row;

/// A change of one row. The client of `kv` holds its lifetime and its idempotency key.
#[derive(Clone, Debug)]
pub(super) struct Mutation {
    kv: Kv,
    key: Bytes,
    operation: Operation,
    condition: Condition,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Put(Bytes),
    Delete,
    Append(Bytes),
    Increment(i64),
}

#[derive(Clone, Debug)]
pub(super) enum Condition {
    Always,
    /// Version 0 means that the row does not exist.
    Version(u64),
    Value(Bytes),
}

impl Operation {
    fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Delete => "delete",
            Self::Append(_) => "append",
            Self::Increment(_) => "increment",
        }
    }

    fn method(&self) -> Method {
        match self {
            Self::Put(_) => Method::PUT,
            Self::Delete => Method::DELETE,
            Self::Append(_) | Self::Increment(_) => Method::POST,
        }
    }

    fn body(&self) -> &[u8] {
        match self {
            Self::Put(value) | Self::Append(value) => value,
            Self::Delete | Self::Increment(_) => &[],
        }
    }
}

impl Mutation {
    pub(super) fn new(kv: &Kv, key: Bytes, operation: Operation) -> Self {
        let mut kv = kv.clone();
        if matches!(operation, Operation::Delete) {
            // A node rejects a delete with a TTL or a lease.
            kv.client.lifetime = Lifetime::Forever;
        }
        // The read for a condition must see the current row.
        kv.client.stale = false;
        Self { kv, key, operation, condition: Condition::Always }
    }

    pub(super) fn when(self, condition: Condition) -> Self {
        Self { condition, ..self }
    }

    pub(super) fn ttl(mut self, ttl: Duration) -> Self {
        self.kv.client.lifetime = Lifetime::Ttl(millis(ttl));
        self
    }

    pub(super) fn lease(mut self, lease: LeaseId) -> Self {
        self.kv.client.lifetime = Lifetime::Lease(lease);
        self
    }

    pub(super) fn idempotency_key(mut self, key: &str) -> Self {
        self.kv.client.key = Some(key.into());
        self
    }

    /// Applies the change. The result has version 0 if a delete found no row.
    pub(super) async fn send(self) -> Result<Updated<Bytes>, Error> {
        if self.needs_command() {
            return self.send_command().await;
        }
        let if_version = match &self.condition {
            Condition::Always => None,
            Condition::Version(version) => Some(*version),
            Condition::Value(_) if self.kv.client.key.is_some() => return Err(not_repeatable()),
            Condition::Value(expected) => match self.kv.get(&self.key).await? {
                Some(row) if row.value == *expected => Some(row.version),
                other => return Err(self.conflict(other.map_or(0, |row| row.version))),
            },
        };
        self.send_rest(if_version).await
    }

    /// Whether the client has to read the row to check the condition.
    pub(super) fn compares_in_client(&self) -> bool {
        matches!(self.condition, Condition::Value(_)) && !self.needs_command()
    }

    /// Only `/command` compares values, and it takes only text that is not empty.
    fn needs_command(&self) -> bool {
        let is_text = |bytes: &[u8]| !bytes.is_empty() && str::from_utf8(bytes).is_ok();
        let compares_text = match &self.condition {
            Condition::Value(expected) => {
                is_text(expected) && is_text(&self.key) && is_text(self.operation.body())
            }
            Condition::Always | Condition::Version(_) => false,
        };
        compares_text || is_dot_segment(self.kv.collection())
    }

    async fn send_rest(&self, if_version: Option<u64>) -> Result<Updated<Bytes>, Error> {
        let Self { kv, key, operation, .. } = self;
        let path = ["kv", kv.collection()];
        let query = self.query();
        let precondition = if_version.map(|version| match version {
            0 => (IF_NONE_MATCH, "*".to_owned()),
            _ => (IF_MATCH, format!("\"{version}\"")),
        });
        let request = RestRequest {
            byte_query: &query,
            precondition,
            raw: operation.body(),
            ..RestRequest::new(operation.name(), operation.method(), &path)
        };

        let response = kv.client.exchange(request.row(kv.collection(), key)).await?;
        let version = header(&response.headers, "rdb-version").ok_or_else(missing_version)?;
        if response.status == StatusCode::PRECONDITION_FAILED {
            return Err(self.conflict(version));
        }

        let replay = header(&response.headers, "rdb-replay").unwrap_or(false);
        let value = (response.status == StatusCode::OK).then(|| response.body.into());
        Ok(Updated { value, version, replay })
    }

    fn query(&self) -> Vec<(&'static str, Bytes)> {
        let mut query = match self.operation {
            Operation::Put(_) | Operation::Delete => Vec::new(),
            Operation::Append(_) => vec![parameter("op", "append")],
            Operation::Increment(by) => vec![parameter("op", "increment"), parameter("by", by)],
        };
        match self.kv.client.lifetime {
            Lifetime::Forever => {}
            Lifetime::Ttl(ms) => query.push(parameter("ttl_ms", ms)),
            Lifetime::Lease(id) => query.push(parameter("lease", id)),
        }
        query
    }

    async fn send_command(&self) -> Result<Updated<Bytes>, Error> {
        let Self { kv, key, operation, condition } = self;
        let mut payload = Payload { key: Some(kv.text(key)?), ..Payload::default() };
        match operation {
            Operation::Put(value) | Operation::Append(value) => {
                payload.value = Some(kv.text(value)?);
            }
            Operation::Increment(by) => payload.by = Some(*by),
            Operation::Delete => {}
        }
        match condition {
            Condition::Always => {}
            Condition::Version(version) => payload.if_version = Some(*version),
            Condition::Value(expected) => payload.expected = Some(Some(kv.text(expected)?)),
        }

        let action = if payload.expected.is_some() { "cas" } else { operation.name() };
        let Written { value, version, replay, .. } =
            kv.client.store(action, kv.collection(), payload).await?;
        Ok(Updated { value: value.map(Bytes::from), version, replay })
    }

    /// Returns the error for a row that has `version` and fails the condition.
    fn conflict(&self, version: u64) -> Error {
        let key = match str::from_utf8(&self.key) {
            Ok(text) => text.to_owned(),
            Err(_) => self.key.escape_ascii().to_string(),
        };
        let row = Row { key, value: None, version: Some(version) };
        Error::Conflict { present: (version > 0).then_some(row) }
    }
}

/// Returns the error for an idempotency key on a put that the client compares. A repeated put would
/// read the value of the first one, and report a conflict although the write was applied.
fn not_repeatable() -> Error {
    let message = "`if_value` cannot have an idempotency key if the row's key or a value is empty \
                   or not UTF-8: read the row, and use `if_version`";
    Error::Rejected { status: 400, code: "bad_request".to_owned(), message: message.to_owned() }
}
