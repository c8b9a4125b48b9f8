//! The methods of [`Client`] for rows and collections, which use `POST /command`.

use std::time::Duration;

use api::row::{LeaseId, Lifetime};
use http::Method;

use crate::attempt::{Attempt, Failed, begin, classify, command};
use crate::entry::{Entry, millis};
use crate::error::Error;
use crate::execute::random_key;
use crate::handle::Client;
use crate::locate::{Held, Located};
use crate::request::{Payload, Request};
use crate::response::{Page, Response, Written};
use crate::row::Row;

/// The `consistency` value of a stale read.
pub(crate) const STALE: &str = "stale";

/// The condition under which [`Client::cas`] writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected<'e> {
    /// The row must not exist.
    Absent,
    /// The row must have exactly this value.
    Value(&'e str),
    /// The row must have this version. Version 0 means that the row must not exist.
    Version(u64),
}

/// The bounds and page size of a scan. The default selects all rows.
///
/// The bounds apply to values in [`Client::range`]. To scan by key, use [`Keys`](crate::Keys).
#[derive(Clone, Copy, Debug, Default)]
pub struct Range<'r> {
    /// The inclusive lower bound. The empty string starts at the first row.
    pub start: &'r str,
    /// The exclusive upper bound, if any.
    pub end: Option<&'r str>,
    /// Restricts the scan to values that start with this prefix.
    pub prefix: Option<&'r str>,
    /// The maximum number of rows in a page: 1,000 by default, and at most 10,000. Pages are also
    /// limited to about 1 MiB, so a short page is not necessarily the last.
    pub limit: Option<usize>,
    /// The [`Page::cursor`] of the previous page, or `None` for the first page.
    pub cursor: Option<&'r str>,
}

impl Client {
    /// Returns a client whose reads of rows may be stale.
    ///
    /// A node serves a stale read from its own replica without contacting the leader, so the read
    /// succeeds even if the group has no majority. A healthy node is about one heartbeat behind at
    /// most, but a partitioned node may return arbitrarily old data.
    ///
    /// This affects the reads of [`Self::kv`], and the client's own reads of rows, such as
    /// [`Self::find`] and [`Self::locate`]. Writes work as usual.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { stale: true, ..self.clone() }
    }

    /// Returns a client that waits at a limit of the caller's role instead of failing, which suits
    /// bulk work.
    ///
    /// A throttled call waits as `Retry-After` says, as often as needed, and its timeout restarts
    /// after each wait. Drop the call to stop waiting. A write whose outcome is already unknown
    /// keeps its deadline, because the cluster remembers idempotency keys only for a limited time.
    #[must_use]
    pub fn wait_when_throttled(&self) -> Self {
        Self { waits_when_throttled: true, ..self.clone() }
    }

    /// Returns a client that sends its write with the given idempotency key.
    ///
    /// For ten minutes, repeating the write with the same key returns the first result instead of
    /// applying the write again, even from another process with the same principal. This makes it
    /// safe to repeat a call after [`Error::Unknown`] or a crash.
    ///
    /// The key must be 1 to 255 visible ASCII characters. Use each key for exactly one write: a
    /// different write with the same key may fail with the code `idempotency_key_reused`. Reads
    /// ignore the key.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// let payment = client.with_idempotency_key("payment-4711").kv("balances");
    /// let mut result = payment.increment("alice", 100).await;
    /// if matches!(result, Err(client::Error::Unknown { .. })) {
    ///     // The balance grows by 100 only once, even if the first call took effect.
    ///     result = payment.increment("alice", 100).await;
    /// }
    /// println!("new balance: {:?}", result?.value);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Self { key: Some(key.into()), ..self.clone() }
    }

    /// Returns a client for the internal requests of a call, which must not share one key.
    pub(crate) fn without_key(&self) -> Self {
        Self { key: None, ..self.clone() }
    }

    /// Returns a client whose writes expire after `ttl`.
    ///
    /// A put or a compare-and-set replaces the row's lifetime. An append or an increment keeps it,
    /// and applies `ttl` only if it creates the row. Transactions ignore this setting; use
    /// [`Op::ttl`](crate::txn::Op::ttl) there.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// let per_minute = client.with_ttl(std::time::Duration::from_secs(60));
    /// let requests = per_minute.kv("rates").increment("alice", 1).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { lifetime: Lifetime::Ttl(millis(ttl)), ..self.clone() }
    }

    /// Returns a client whose writes are deleted when `lease` ends.
    ///
    /// The lease must belong to the row's collection. It replaces a TTL from [`Self::with_ttl`],
    /// and applies to the same writes.
    #[must_use]
    pub fn with_lease(&self, lease: LeaseId) -> Self {
        Self { lifetime: Lifetime::Lease(lease), ..self.clone() }
    }

    /// Adds `value` to the collection under a key derived from it, so that the collection acts as a
    /// set.
    ///
    /// The key is a hash of the collection's name and the value, and is returned in
    /// [`Written::key`]. Adding a value that is already present changes nothing.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `value_key_conflict` if a different value was
    /// written under that key.
    pub async fn put_value(&self, collection: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        self.store("put", collection, payload).await
    }

    /// Writes `value` under `key` if the row matches `expected`, as one atomic compare-and-set.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Conflict`] with the current row if it does not match. If you repeat a call
    /// after [`Error::Unknown`] without an idempotency key, the conflict may be with your own
    /// earlier write.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::{Error, Expected};
    ///
    /// match client.cas("owners", "job-7", "worker-1", Expected::Absent).await {
    ///     Ok(written) => println!("claimed at version {}", written.version),
    ///     Err(Error::Conflict { present }) => println!("already claimed: {present:?}"),
    ///     Err(error) => return Err(error),
    /// }
    /// # Ok(())
    /// # }
    /// ```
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
        self.store("cas", collection, payload).await
    }

    /// Deletes the row under `key`. Returns the deleted row, or `None` if there was none.
    pub async fn delete(&self, collection: &str, key: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Deletes the row under `key` if it has the given version, and returns the deleted row.
    ///
    /// A node rejects version 0, which no row has.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Conflict`] with the current row if the version does not match.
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

    /// Deletes a value that was added with [`Self::put_value`]. Returns the deleted row, or `None`
    /// if there was none.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `value_key_conflict` if a different value was
    /// written under the value's key.
    pub async fn delete_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Reads the row under `key`, and reports its shard, its group and the node that responded.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `not_text` if the value is not UTF-8. Read such a
    /// row with [`Self::kv`].
    pub async fn locate(&self, collection: &str, key: &str) -> Result<Located, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(Located::from_response(self.read("get", collection, payload).await?))
    }

    /// Reads the row under `key` from every endpoint with a stale read, to compare replicas.
    ///
    /// All endpoints are queried concurrently and without retries. Returns one result per
    /// endpoint, in the order of [`Builder::endpoints`](crate::Builder::endpoints).
    pub async fn locate_everywhere(&self, collection: &str, key: &str) -> Vec<Held> {
        let payload = Payload {
            collection: Some(collection),
            key: Some(key),
            consistency: Some(STALE),
            ..Payload::default()
        };
        let shared = &*self.shared;
        let body = Request { action: "get", payload }.json();

        let timeout = shared.attempt_timeout();
        let post = |url| command(begin(Method::POST, &url), &body, &random_key(), timeout);
        let all = shared.broadcast("get", post, |received| {
            match classify(received.status, &received.headers, &received.body) {
                Attempt::Success(response) => Ok(Ok(Located::from_response(response))),
                Attempt::Mismatch(_) => Err(Failed::garbled("unexpected conflict for a read")),
                Attempt::Failed(failed) => Err(failed),
            }
        });
        all.await.map(|(endpoint, located)| Held { endpoint, located }).collect()
    }

    /// Looks up a value that was added with [`Self::put_value`]. Returns its row, or `None` if the
    /// value is not in the collection.
    ///
    /// To search rows that were written under a key, use [`Self::find`].
    pub async fn get_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.row())
    }

    /// Looks up a value like [`Self::get_value`], with its TTL, lease and revisions.
    pub async fn value_entry(&self, collection: &str, value: &str) -> Result<Option<Entry>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.entry())
    }

    /// Returns one page of the rows whose values are in `range`, ordered by value and then by key.
    ///
    /// The first search by value in a collection builds an index, which makes later writes to the
    /// collection slower. Each page is a separate read, so a scan is not a snapshot.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotApplied`] with the code `indexing` if the index is not ready in time.
    /// The build continues, so repeat the call later. Returns [`Error::Rejected`] with the code
    /// `bad_cursor` if the cursor belongs to another scan, or `not_text` if a row is not UTF-8.
    ///
    /// # Example
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::Range;
    ///
    /// let mut cursor: Option<String> = None;
    /// loop {
    ///     let range = Range { prefix: Some("a"), cursor: cursor.as_deref(), ..Range::default() };
    ///     let page = client.range("users", range).await?;
    ///     for row in &page.rows {
    ///         println!("{}", row.key);
    ///     }
    ///     cursor = page.cursor;
    ///     if cursor.is_none() {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn range(&self, collection: &str, range: Range<'_>) -> Result<Page, Error> {
        let Range { start, end, prefix, limit, cursor } = range;
        let payload =
            Payload { value: Some(start), end, prefix, limit, cursor, ..Payload::default() };
        Ok(self.read("range", collection, payload).await?.page())
    }

    /// Returns one page of the rows whose value is exactly `value`, in key order.
    ///
    /// `limit` and `cursor` work as in [`Range`]. This call uses the same index as
    /// [`Self::range`], and has the same cost and errors.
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

    /// Returns the names of the collections, in byte order.
    ///
    /// With access control, the list has only those in which the caller may read or write.
    pub async fn list_collections(&self) -> Result<Vec<String>, Error> {
        let request = Request { action: "list collections", payload: Payload::default() };
        Ok(self.call(&request, true).await?.body.collections)
    }

    /// Creates a collection, or does nothing if it exists.
    pub async fn create_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("create collection", collection, Payload::default()).await.map(drop)
    }

    /// Drops a collection with all its rows.
    ///
    /// The collection disappears at once, and its disk space is freed in the background.
    pub async fn drop_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("drop collection", collection, Payload::default()).await.map(drop)
    }

    async fn write<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Response, Error> {
        let payload = Payload { collection: Some(collection), ..payload };
        self.call(&Request { action, payload }, false).await
    }

    /// Writes a row with this client's lifetime.
    pub(crate) async fn store<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        mut payload: Payload<'r>,
    ) -> Result<Written, Error> {
        match self.lifetime {
            Lifetime::Forever => {}
            Lifetime::Ttl(ms) => payload.ttl_ms = Some(ms),
            Lifetime::Lease(id) => payload.lease = Some(id),
        }
        self.write(action, collection, payload).await?.written()
    }

    pub(crate) async fn read<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Response, Error> {
        let consistency = self.stale.then_some(STALE);
        let payload = Payload { collection: Some(collection), consistency, ..payload };
        self.call(&Request { action, payload }, true).await
    }
}
