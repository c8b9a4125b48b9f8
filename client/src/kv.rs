//! Reads and writes the rows of one collection, whose keys and values are any bytes.
//!
//! [`Client::kv`] returns a [`Kv`]. Its methods return requests, which take options and are sent
//! when they are awaited.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! use std::time::Duration;
//!
//! use client::Keys;
//! use futures::TryStreamExt;
//!
//! let users = client.kv("users");
//! users.put("alice", [0xFF, 0x00]).ttl(Duration::from_secs(60)).if_absent().await?;
//! let mut rows = users.scan(Keys::prefix("a"));
//! while let Some(row) = rows.try_next().await? {
//!     println!("{:?} = {:?}", row.key, row.value);
//! }
//! # Ok(())
//! # }
//! ```

mod mutation;
mod read;
mod scan;
mod write;

use std::sync::Arc;

use bytes::Bytes;

use self::mutation::{Mutation, Operation};
pub use self::read::{CountRows, Get};
pub use self::scan::Scan;
pub use self::write::{Append, Delete, Deleted, Increment, Put, Stored, Update, Updated};
use crate::calls::STALE;
use crate::error::Error;
use crate::handle::Client;
use crate::keys::Keys;

/// A handle for the rows of one collection. Create it with [`Client::kv`]. Cloning is cheap.
///
/// Keys are 1 to 1,536 bytes long. Values may be empty, and are limited to 1 MiB by default. The
/// first write creates the collection, and a missing collection reads as empty. Every request
/// [retries temporary failures](crate#errors-and-retries), and takes effect at most once.
///
/// A URL cannot name the collections `.` and `..`, so the handle reaches those two through
/// `/command`. There, keys and values must be text and not empty, and counts, delimiters and past
/// revisions are not available. Scans report no versions, and a read fails with the code `not_text`
/// if a row is not UTF-8.
#[derive(Clone, Debug)]
pub struct Kv {
    client: Client,
    collection: Arc<str>,
}

impl Client {
    /// Returns a handle for the rows of `collection`, without sending a request.
    ///
    /// The handle inherits this client's options, such as [`Self::stale`] and [`Self::with_ttl`].
    #[must_use]
    pub fn kv(&self, collection: &str) -> Kv {
        Kv { client: self.clone(), collection: collection.into() }
    }
}

impl Kv {
    /// Returns the name of the collection.
    #[must_use]
    pub fn collection(&self) -> &str {
        &self.collection
    }

    /// Reads the row under `key`. The result is `None` if there is no such row.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get { kv: self.clone(), key: owned(key), revision: None }
    }

    /// Writes `value` under `key`, replacing the row's value and its TTL or lease.
    ///
    /// The request fails with [`Error::Rejected`] if the key is empty, or if the key or the value
    /// is too long.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
        Put(Mutation::new(self, owned(key), Operation::Put(owned(value))))
    }

    /// Deletes the row under `key`. The result is `None` if there was no such row.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete(Mutation::new(self, owned(key), Operation::Delete))
    }

    /// Atomically appends `suffix` to the row's value. A missing row counts as empty.
    ///
    /// Each request appends again, so set [`Update::idempotency_key`] if you may repeat it.
    ///
    /// The request fails with the code `too_large` if the new value would be too long.
    pub fn append(&self, key: impl AsRef<[u8]>, suffix: impl AsRef<[u8]>) -> Append {
        Append::new(Mutation::new(self, owned(key), Operation::Append(owned(suffix))))
    }

    /// Atomically adds `by` to the decimal integer in the row. A missing row counts as 0.
    ///
    /// `by` may be negative. Each request adds again, so set [`Update::idempotency_key`] if you may
    /// repeat it.
    ///
    /// The request fails with the code `not_a_number` if the value is not an `i64`, or `overflow`
    /// if the sum does not fit into one.
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Increment {
        Increment::new(Mutation::new(self, owned(key), Operation::Increment(by)))
    }

    /// Streams the selected rows in key order.
    pub fn scan(&self, keys: Keys) -> Scan {
        Scan::new(self.clone(), keys)
    }

    /// Counts the selected rows. The shards of a hashed collection may be counted at different
    /// instants.
    pub fn count(&self, keys: Keys) -> CountRows {
        CountRows { kv: self.clone(), keys, revision: None }
    }

    /// Returns the query parameters that select which state a read sees.
    fn read_query(&self, revision: Option<u64>) -> Vec<(&'static str, Bytes)> {
        let mut query = Vec::new();
        query.extend(revision.map(|revision| parameter("revision", revision)));
        query.extend(self.client.stale.then(|| parameter("consistency", STALE)));
        query
    }

    /// Converts a key or a value for `/command`.
    fn text<'b>(&self, bytes: &'b [u8]) -> Result<&'b str, Error> {
        str::from_utf8(bytes).map_err(|_| Error::Rejected {
            status: 400,
            code: "bad_request".to_owned(),
            message: format!(
                "a URL cannot name the collection `{}`, so its keys and values must be UTF-8: use \
                 another collection, or gRPC",
                self.collection
            ),
        })
    }
}

fn owned(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

fn parameter(name: &'static str, value: impl ToString) -> (&'static str, Bytes) {
    (name, value.to_string().into())
}
