//! Sends thousands of calls a second over one gRPC connection.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let ca = std::fs::read("ca.crt")?;
//! let stream = client::Client::builder()
//!     .endpoints(["https://localhost:8443", "https://localhost:8444"])
//!     .ca_pem(&ca)
//!     .stream()?;
//! let puts = (0..1000).map(|n| stream.put("numbers", format!("{n}"), "x"));
//! futures::future::try_join_all(puts).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Any number of tasks can share a [`Stream`]. It sends their calls in batches, and the node
//! executes them concurrently and responds in any order. Two concurrent writes to one row may
//! therefore take effect in either order. To order them, await the first before you start the
//! second.
//!
//! # Errors and retries
//!
//! If the connection breaks, the stream resends all unfinished calls to the next endpoint. Each
//! call has a sequence number that the cluster uses to apply it at most once.
//!
//! A call fails with the same [errors](crate#errors-and-retries) as a call of a
//! [`Client`](crate::Client). Streams have no idempotency keys, so if you repeat a write after
//! [`Error::Unknown`], it may be applied twice.

pub(crate) mod connector;
mod driver;
mod pending;

use std::sync::Arc;
use std::time::Duration;

use api::wire::kv;
use api::wire::kv::put_request::Condition as PutCondition;
use api::wire::kv::stream_answer::Result as StreamResult;
use api::wire::kv::stream_request::Action;
use api::wire::kv::write_response::Result as WriteResult;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::entry::millis;
use crate::error::Error;
use crate::row;
use crate::settings::Settings;
use connector::Connector;
use driver::Driver;
use pending::{LastFailure, PendingCall};

/// The capacity of the queue to the connection's task. When it is full, new calls wait.
const QUEUED_CALLS_MAX: usize = 1024;

/// A connection that carries many concurrent calls. Create it with
/// [`Builder::stream`](crate::Builder::stream).
///
/// Keys and values may be any bytes, and a value may be empty. Cloning is cheap, and clones share
/// the connection. It closes when all clones have been dropped and no call is outstanding.
///
/// See the [module documentation](crate::stream) for ordering, errors and retries.
#[derive(Clone, Debug)]
pub struct Stream {
    calls: mpsc::Sender<PendingCall>,
    timeout: Duration,
    fails_when_throttled: bool,
    ttl_ms: Option<u64>,
    last_failure: Arc<LastFailure>,
}

/// A row's value and version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The row's value.
    pub value: Bytes,
    /// The row's version, which increases whenever the row is written.
    pub version: u64,
}

/// The result of a successful write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The row's version after the write.
    pub version: u64,
    /// The row's new value, after an append or an increment.
    ///
    /// It is `None` after a put, if the caller lacks permission to read it, or if the response is a
    /// replay and the value was too long for the cluster to remember.
    pub value: Option<Bytes>,
    /// Whether an earlier attempt of the same call had already applied the write. If so, this is
    /// the result of that attempt.
    pub replay: bool,
}

/// The condition under which [`Stream::put_if`] writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The row must not exist.
    Absent,
    /// The row must have this version. Version 0 means that the row must not exist.
    Version(u64),
    /// The row must have exactly this value.
    Value(Bytes),
}

impl Stream {
    pub(crate) fn open(connector: Connector, settings: Settings) -> Self {
        let timeout = settings.timeout;
        let (calls, waiting) = mpsc::channel(QUEUED_CALLS_MAX);
        let last_failure = Arc::default();
        let driver = Driver::new(connector, waiting, settings, Arc::clone(&last_failure));
        // The task ends when the last clone is dropped and all calls are complete.
        tokio::spawn(driver.run());
        Self { calls, timeout, fails_when_throttled: false, ttl_ms: None, last_failure }
    }

    /// Returns a handle to the same connection for callers that limit their own rate.
    ///
    /// At a limit of the caller's role, its calls fail at once (see [`Error::is_throttled`]) and do
    /// not use up the stream's retry budget. A write whose outcome is already unknown is still
    /// retried.
    #[must_use]
    pub fn fail_when_throttled(&self) -> Self {
        Self { fails_when_throttled: true, ..self.clone() }
    }

    /// Returns a handle to the same connection whose writes give their rows a TTL.
    ///
    /// A put replaces the row's TTL. An append or an increment sets it only if it creates the row.
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { ttl_ms: Some(millis(ttl)), ..self.clone() }
    }

    /// Writes `value` under `key`, replacing any existing value.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] if the key is empty, or if the key or the value is too long.
    pub async fn put(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        self.put_with(collection, key.into(), value.into(), None).await
    }

    /// Writes `value` under `key` if `condition` holds, as one atomic compare-and-set.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Conflict`] with the current row if the condition does not hold. That row is
    /// text: its key is converted lossily, and its value is `None` unless it is UTF-8.
    pub async fn put_if(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        condition: Condition,
    ) -> Result<Written, Error> {
        let condition = match condition {
            Condition::Absent => PutCondition::IfVersion(0),
            Condition::Version(version) => PutCondition::IfVersion(version),
            Condition::Value(value) => PutCondition::IfValue(value),
        };
        self.put_with(collection, key.into(), value.into(), Some(condition)).await
    }

    /// Atomically appends `value` to the row's value, and returns the whole new value.
    ///
    /// A missing row counts as empty.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `too_large` if the new value would be too long.
    pub async fn append(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let key = key.into();
        let action = Action::Append(kv::AppendRequest {
            collection: collection.to_owned(),
            key: key.clone(),
            value: value.into(),
            ttl_ms: self.ttl_ms,
            ..Default::default()
        });
        written(&key, self.call(action).await?)
    }

    /// Atomically adds `by` to the decimal integer in the row, and returns the sum as its value.
    ///
    /// A missing row counts as 0, and `by` may be negative.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_a_number` if the value is not an `i64`, or
    /// `overflow` if the sum does not fit into one.
    pub async fn increment(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        by: i64,
    ) -> Result<Written, Error> {
        let key = key.into();
        let action = Action::Increment(kv::IncrementRequest {
            collection: collection.to_owned(),
            key: key.clone(),
            by: Some(by),
            ttl_ms: self.ttl_ms,
            ..Default::default()
        });
        written(&key, self.call(action).await?)
    }

    /// Deletes the row under `key`. Returns the deleted row, or `None` if there was none.
    ///
    /// The returned value is empty if the caller lacks permission to read it, or if the cluster
    /// omitted it: a replay omits a value above 1 KiB, and concurrent writes return at most 16 MiB
    /// together. To consume a value safely, read it, and delete that version with
    /// [`Kv::delete`](crate::kv::Kv::delete).
    pub async fn delete(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
    ) -> Result<Option<Row>, Error> {
        let action = Action::Delete(kv::DeleteRequest {
            collection: collection.to_owned(),
            key: key.into(),
            if_version: None,
        });
        match self.call(action).await? {
            StreamResult::Written(response) if response.result() == WriteResult::NotFound => {
                Ok(None)
            }
            StreamResult::Written(kv::WriteResponse { value, version, .. }) => {
                Ok(Some(Row { value: value.unwrap_or_default(), version }))
            }
            _ => Err(unexpected_response()),
        }
    }

    /// Returns the row under `key`, or `None` if the row or the collection does not exist.
    ///
    /// The read is linearizable.
    pub async fn get(&self, collection: &str, key: impl Into<Bytes>) -> Result<Option<Row>, Error> {
        let action = Action::Get(kv::GetRequest {
            collection: collection.to_owned(),
            key: key.into(),
            ..Default::default()
        });
        match self.call(action).await? {
            StreamResult::Found(kv::GetResponse { row, .. }) => {
                Ok(row.map(|kv::Row { value, version, .. }| Row { value, version }))
            }
            _ => Err(unexpected_response()),
        }
    }

    async fn put_with(
        &self,
        collection: &str,
        key: Bytes,
        value: Bytes,
        condition: Option<PutCondition>,
    ) -> Result<Written, Error> {
        let row = key.clone();
        let action = Action::Put(kv::PutRequest {
            collection: collection.to_owned(),
            key,
            value,
            condition,
            ttl_ms: self.ttl_ms,
            ..Default::default()
        });
        written(&row, self.call(action).await?)
    }

    async fn call(&self, action: Action) -> Result<StreamResult, Error> {
        let started = Instant::now();
        let deadline = started + self.timeout;
        let (mut call, mut ticket) = PendingCall::new(action, deadline);
        call.fails_when_throttled = self.fails_when_throttled;
        let finished = timeout_at(deadline, async {
            self.calls.send(call).await.ok()?;
            ticket.wait().await
        });
        match finished.await {
            Ok(Some(result)) => result,
            // The runtime is shutting down, or the deadline has passed.
            Ok(None) | Err(_) => Err(ticket.give_up(&self.last_failure, started)),
        }
    }
}

/// Converts the response to a put, an append or an increment.
fn written(key: &[u8], result: StreamResult) -> Result<Written, Error> {
    let StreamResult::Written(response) = result else { return Err(unexpected_response()) };
    if response.result() == WriteResult::Mismatch {
        let text = |bytes: &[u8]| str::from_utf8(bytes).ok().map(str::to_owned);
        let present = (response.version != 0).then(|| row::Row {
            key: String::from_utf8_lossy(key).into_owned(),
            value: response.value.as_deref().and_then(text),
            version: Some(response.version),
        });
        return Err(Error::Conflict { present });
    }
    let kv::WriteResponse { version, value, replay, .. } = response;
    Ok(Written { version, value, replay })
}

fn unexpected_response() -> Error {
    Error::Garbled { message: "the response type does not match the request".to_owned() }
}
