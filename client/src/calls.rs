//! Calls: every action as a method, and the loop that carries them out.

use std::sync::Arc;

use reqwest::Url;

use crate::answer::{Answer, Page, Row, Written};
use crate::attempt::{Attempt, Failed, command, judge};
use crate::builder::{Builder, Settings};
use crate::error::Error;
use crate::execute::{Shared, random_key};
use crate::locate::{Held, Located};
use crate::request::{Payload, Request};

/// The consistency of reads that take what the asked node has.
const STALE: &str = "stale";

/// A connection to a cluster. Cheap to clone; clones share connections and budget.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    stale: bool,
    pub(crate) waits_when_throttled: bool,
    pub(crate) key: Option<Arc<str>>,
}

/// What a `cas` expects to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected<'e> {
    /// No row.
    Absent,
    /// A row with this value.
    Value(&'e str),
    /// A row with this version; 0 for no row.
    Version(u64),
}

/// Which rows a range reads. The default is all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Range<'r> {
    /// The first key or value that may be in it.
    pub start: &'r str,
    /// The first that is past it.
    pub end: Option<&'r str>,
    /// What all in it start with.
    pub prefix: Option<&'r str>,
    /// Rows at most. `None`: as many as the cluster gives unasked.
    pub limit: Option<usize>,
    /// Where the last page ended.
    pub cursor: Option<&'r str>,
}

impl Client {
    /// Starts to make a client.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(http: reqwest::Client, urls: Vec<Url>, settings: Settings) -> Self {
        let shared = Shared::new(http, urls, settings);
        Self { shared: Arc::new(shared), stale: false, waits_when_throttled: false, key: None }
    }

    /// The same client, whose reads take what the asked node has, however old.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { stale: true, ..self.clone() }
    }

    /// Returns a client for bulk work, whose calls slow down at a limit of the caller's role
    /// instead of failing. They wait as `Retry-After` says, as often as needed, and that time
    /// does not count against the timeout. Drop a call to stop waiting.
    #[must_use]
    pub fn wait_when_throttled(&self) -> Self {
        Self { waits_when_throttled: true, ..self.clone() }
    }

    /// The same client for exactly one write, under the caller's own idempotency
    /// key: repeated later under the same key, even by another process, that
    /// write still takes effect at most once. 1 to 255 visible ASCII characters.
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Self { key: Some(key.into()), ..self.clone() }
    }

    /// Writes `value` under `key`.
    pub async fn put(&self, collection: &str, key: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        self.write("put", collection, payload).await?.written()
    }

    /// Adds `value` to the collection's set of values. The row's key is its hash.
    pub async fn put_value(&self, collection: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        self.write("put", collection, payload).await?.written()
    }

    /// Writes `value` under `key` if what is there is what is expected.
    pub async fn cas(
        &self,
        collection: &str,
        key: &str,
        value: &str,
        expected: Expected<'_>,
    ) -> Result<Written, Error> {
        let mut payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        match expected {
            Expected::Absent => payload.expected = Some(None),
            Expected::Value(value) => payload.expected = Some(Some(value)),
            Expected::Version(version) => payload.if_version = Some(version),
        }
        self.write("cas", collection, payload).await?.written()
    }

    /// Adds `value` to the end of the row's value; an absent row counts as empty.
    /// The answer has the whole new value.
    pub async fn append(&self, collection: &str, key: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        self.write("append", collection, payload).await?.written()
    }

    /// Adds `by` to the whole number that the row holds as text; an absent row counts as 0.
    /// The answer has the sum.
    pub async fn increment(&self, collection: &str, key: &str, by: i64) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), by: Some(by), ..Payload::default() };
        self.write("increment", collection, payload).await?.written()
    }

    /// Removes the row under `key` and gives it back.
    pub async fn delete(&self, collection: &str, key: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Removes the row under `key` if it has this version.
    pub async fn delete_version(
        &self,
        collection: &str,
        key: &str,
        version: u64,
    ) -> Result<Option<Row>, Error> {
        let if_version = Some(version);
        let payload = Payload { key: Some(key), if_version, ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Removes a value that was put without a key.
    pub async fn delete_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// The row under `key`.
    pub async fn get(&self, collection: &str, key: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.row())
    }

    /// The row under `key`, and where it lives.
    pub async fn locate(&self, collection: &str, key: &str) -> Result<Located, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(Located::of(self.read("get", collection, payload).await?))
    }

    /// What each endpoint has of the row under `key`, in the order they were
    /// given, however old. All are asked at once and none twice.
    pub async fn locate_everywhere(&self, collection: &str, key: &str) -> Vec<Held> {
        let payload = Payload {
            collection: Some(collection),
            key: Some(key),
            consistency: Some(STALE),
            ..Payload::default()
        };
        let (shared, body) = (&*self.shared, Request { action: "get", payload }.json());
        let post = |url| command(shared.http.post(url), &body, &random_key(), shared.patience());
        let all = shared.ask_all("get", post, |it| match judge(it.status, &it.headers, &it.body) {
            Attempt::Answered(answer) => Ok(Ok(Located::of(answer))),
            Attempt::Mismatch(_) => Err(Failed::garbled("a conflict, though nothing was expected")),
            Attempt::Failed(failed) => Err(failed),
        });
        all.await.map(|(endpoint, located)| Held { endpoint, located }).collect()
    }

    /// The row of a value that was put without a key.
    pub async fn get_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.row())
    }

    /// Rows in the order of their keys.
    pub async fn range_by_key(&self, collection: &str, range: Range<'_>) -> Result<Page, Error> {
        let payload = Payload { key: Some(range.start), ..range.payload() };
        Ok(self.read("range", collection, payload).await?.page())
    }

    /// Rows in the order of their values.
    pub async fn range(&self, collection: &str, range: Range<'_>) -> Result<Page, Error> {
        let payload = Payload { value: Some(range.start), ..range.payload() };
        Ok(self.read("range", collection, payload).await?.page())
    }

    /// The rows that hold exactly `value`, whatever their keys, from `cursor` on.
    pub async fn find(
        &self,
        collection: &str,
        value: &str,
        limit: Option<usize>,
        cursor: Option<&str>,
    ) -> Result<Page, Error> {
        let payload = Payload { value: Some(value), limit, cursor, ..Payload::default() };
        Ok(self.read("find", collection, payload).await?.page())
    }

    /// The names of all collections, in byte order.
    pub async fn list_collections(&self) -> Result<Vec<String>, Error> {
        let request = Request { action: "list collections", payload: Payload::default() };
        Ok(self.call(&request, true).await?.body.collections)
    }

    /// Makes sure the collection exists.
    pub async fn create_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("create collection", collection, Payload::default()).await.map(drop)
    }

    /// Drops the collection with all its rows.
    pub async fn drop_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("drop collection", collection, Payload::default()).await.map(drop)
    }

    async fn write<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Answer, Error> {
        let payload = Payload { collection: Some(collection), ..payload };
        self.call(&Request { action, payload }, false).await
    }

    async fn read<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Answer, Error> {
        let consistency = self.stale.then_some(STALE);
        let payload = Payload { collection: Some(collection), consistency, ..payload };
        self.call(&Request { action, payload }, true).await
    }
}

impl<'r> Range<'r> {
    fn payload(&self) -> Payload<'r> {
        let Self { end, prefix, limit, cursor, .. } = *self;
        Payload { end, prefix, limit, cursor, ..Payload::default() }
    }
}
