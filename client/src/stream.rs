//! Stream: thousands of calls a second over one connection.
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
//! Any number of tasks share a [`Stream`]. Their calls travel in batches, are carried out
//! at once, and are answered as they are done: of two writes of one row that are on their
//! way together, either may be the last. Await the first to order them.
//!
//! When the connection breaks, what was not answered is sent again through another
//! endpoint, and takes effect once.

mod driver;
mod order;

use std::sync::Arc;
use std::time::Duration;

use api::wire::kv;
use api::wire::kv::put_request::Condition as Given;
use api::wire::kv::stream_answer::Result as Answered;
use api::wire::kv::stream_request::Action;
use api::wire::kv::write_response::Result as Done;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Endpoint;

use crate::answer;
use crate::builder::Settings;
use crate::error::Error;
use driver::Driver;
use order::{Order, Troubles};

/// Calls that wait for the connection. Beyond, a call waits to be one of them.
const ORDERS_MAX: usize = 1024;

/// A connection that carries many calls at once. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct Stream {
    orders: mpsc::Sender<Order>,
    timeout: Duration,
    fails_when_throttled: bool,
    troubles: Arc<Troubles>,
}

/// A row's value and version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The value.
    pub value: Bytes,
    /// The version.
    pub version: u64,
}

/// What a write left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The row's version.
    pub version: u64,
    /// The row's value after an append or an increment. `None`: the caller knows it or may not
    /// read it, or the answer is a repetition of one too long to keep.
    pub value: Option<Bytes>,
    /// An earlier sending of the same call had done it.
    pub replay: bool,
}

/// What must hold of a row for a write to happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// There is none.
    Absent,
    /// It has this version.
    Version(u64),
    /// It holds exactly these bytes.
    Value(Bytes),
}

impl Stream {
    pub(crate) fn open(endpoints: Vec<Endpoint>, settings: Settings) -> Self {
        let timeout = settings.timeout;
        let (orders, waiting) = mpsc::channel(ORDERS_MAX);
        let troubles = Arc::default();
        let driver = Driver::new(endpoints, waiting, settings, Arc::clone(&troubles));
        // Ends when the last clone is gone and all calls are answered.
        tokio::spawn(driver.run());
        Self { orders, timeout, fails_when_throttled: false, troubles }
    }

    /// Returns a handle for callers that set their own pace. At a limit of the caller's role its
    /// calls fail at once ([`Error::is_throttled`]), and do not use up the stream's retries.
    #[must_use]
    pub fn fail_when_throttled(&self) -> Self {
        Self { fails_when_throttled: true, ..self.clone() }
    }

    /// Writes `value` under `key`.
    pub async fn put(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        self.put_with(collection, key.into(), value.into(), None).await
    }

    /// Writes `value` under `key` if the condition holds.
    pub async fn put_if(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        condition: Condition,
    ) -> Result<Written, Error> {
        let condition = match condition {
            Condition::Absent => Given::IfVersion(0),
            Condition::Version(version) => Given::IfVersion(version),
            Condition::Value(value) => Given::IfValue(value),
        };
        self.put_with(collection, key.into(), value.into(), Some(condition)).await
    }

    /// Adds `value` to the end of the row's value; an absent row counts as empty.
    pub async fn append(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let (collection, key, value) = (collection.to_owned(), key.into(), value.into());
        let action = Action::Append(kv::AppendRequest { collection, key: key.clone(), value });
        written(&key, self.call(action).await?)
    }

    /// Adds `by` to the whole number that the row holds as text; an absent row counts as 0.
    pub async fn increment(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
        by: i64,
    ) -> Result<Written, Error> {
        let (collection, key, by) = (collection.to_owned(), key.into(), Some(by));
        let action = Action::Increment(kv::IncrementRequest { collection, key: key.clone(), by });
        written(&key, self.call(action).await?)
    }

    /// Removes the row under `key` and gives it back. Its value is missing from the answer
    /// to a repetition if it was too long to keep.
    pub async fn delete(
        &self,
        collection: &str,
        key: impl Into<Bytes>,
    ) -> Result<Option<Row>, Error> {
        let (collection, key) = (collection.to_owned(), key.into());
        let action = Action::Delete(kv::DeleteRequest { collection, key, if_version: None });
        match self.call(action).await? {
            Answered::Written(answer) if answer.result() == Done::NotFound => Ok(None),
            Answered::Written(kv::WriteResponse { value, version, .. }) => {
                Ok(Some(Row { value: value.unwrap_or_default(), version }))
            }
            _ => Err(mixed_up()),
        }
    }

    /// The row under `key`.
    pub async fn get(&self, collection: &str, key: impl Into<Bytes>) -> Result<Option<Row>, Error> {
        let (collection, key) = (collection.to_owned(), key.into());
        let action = Action::Get(kv::GetRequest { collection, key, stale: false });
        match self.call(action).await? {
            Answered::Found(kv::GetResponse { row }) => {
                Ok(row.map(|kv::Row { value, version, .. }| Row { value, version }))
            }
            _ => Err(mixed_up()),
        }
    }

    async fn put_with(
        &self,
        collection: &str,
        key: Bytes,
        value: Bytes,
        condition: Option<Given>,
    ) -> Result<Written, Error> {
        let (collection, row) = (collection.to_owned(), key.clone());
        let action = Action::Put(kv::PutRequest { collection, key, value, condition });
        written(&row, self.call(action).await?)
    }

    async fn call(&self, action: Action) -> Result<Answered, Error> {
        let deadline = Instant::now() + self.timeout;
        let (mut order, mut ticket) = Order::new(action, deadline);
        order.fails_when_throttled = self.fails_when_throttled;
        let answered = timeout_at(deadline, async {
            self.orders.send(order).await.ok()?;
            ticket.answer().await
        });
        match answered.await {
            Ok(Some(answer)) => answer,
            // The runtime ends, or the time is over.
            Ok(None) | Err(_) => Err(ticket.give_up(&self.troubles)),
        }
    }
}

/// What a put or an append left.
fn written(key: &[u8], answered: Answered) -> Result<Written, Error> {
    let Answered::Written(answer) = answered else { return Err(mixed_up()) };
    if answer.result() == Done::Mismatch {
        let text = |bytes: &[u8]| str::from_utf8(bytes).ok().map(str::to_owned);
        let present = (answer.version != 0).then(|| answer::Row {
            key: String::from_utf8_lossy(key).into_owned(),
            value: answer.value.as_deref().and_then(text),
            version: Some(answer.version),
        });
        return Err(Error::Conflict { present });
    }
    let kv::WriteResponse { version, value, replay, .. } = answer;
    Ok(Written { version, value, replay })
}

fn mixed_up() -> Error {
    Error::Garbled { message: "the answer belongs to another kind of request".to_owned() }
}
