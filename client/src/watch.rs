//! Streams the changes of a collection.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! use client::Keys;
//! use client::watch::Options;
//! use futures::TryStreamExt;
//!
//! let mut watch = client.watch("jobs", Options::new(Keys::prefix("queued/"))).await?;
//! while let Some(batch) = watch.try_next().await? {
//!     for event in &batch.events {
//!         println!("{:?} {:?}", event.kind, event.row.key);
//!     }
//! }
//! # Ok(())
//! # }
//! ```

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use serde::Deserialize;
use tokio::time::Instant;

use crate::entry::Entry;
use crate::error::Error;
use crate::feed::{Feed, SILENCE_MAX};
use crate::handle::Client;
use crate::keys::Keys;

/// What to watch, and where to start. The default watches all keys from now on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    keys: Keys,
    cursor: Option<String>,
    previous: bool,
    times: bool,
    authors: bool,
}

/// Changes that arrived together. A revision is never split over two batches.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Batch {
    /// The position after these changes. Pass it to [`Options::after`] to continue later.
    pub cursor: String,
    /// The changes. A batch without any only reports progress.
    #[serde(default)]
    pub events: Vec<Event>,
    /// The shards of a hashed collection whose changes are delayed, such as `3-9,17`.
    pub stalled: Option<String>,
}

/// One change of one row.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// What happened.
    #[serde(rename = "type")]
    pub kind: EventKind,
    /// The row after a put. After a delete it has only the key, and the version of the delete.
    #[serde(flatten)]
    pub row: Entry,
    /// Why the row was deleted, or `None` for a put.
    pub cause: Option<Cause>,
    /// The row before the change, if it existed and [`Options::previous`] was set.
    pub previous: Option<Entry>,
    /// The principal that made the change, such as `token:web`, if [`Options::authors`] was set.
    /// An expiry has none, and `anonymous` sees none.
    pub author: Option<String>,
    time_ms: Option<u64>,
}

impl Event {
    /// Returns the time of the change in milliseconds since 1970, if [`Options::times`] was set.
    pub fn time_ms(&self) -> Option<u64> {
        self.time_ms
    }
}

/// What happened to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// The row was created or overwritten.
    Put,
    /// The row was deleted.
    Delete,
}

/// Why a row was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// A client deleted it.
    Client,
    /// Its TTL passed.
    Ttl,
    /// Its lease expired or was revoked.
    Lease,
}

/// A stream of [`Batch`]es. Create it with [`Client::watch`].
///
/// The stream delivers every change exactly once: in revision order for an ordered collection, and
/// in order per key for a hashed one. If its node fails or is silent for 15 seconds, it resumes at
/// the next endpoint, for as long as that takes. It reads only while it is polled, so a slow
/// consumer does not make it use more memory.
///
/// An error is permanent and ends the stream. The code `compacted` means that the history no longer
/// reaches back to the cursor, and `dropped` that the collection was dropped.
pub struct Watch(BoxStream<'static, Result<Batch, Error>>);

impl Options {
    /// Watches the selected keys from now on.
    #[must_use]
    pub fn new(keys: Keys) -> Self {
        Self { keys, ..Self::default() }
    }

    /// Starts after a [`Batch::cursor`], or after a revision of an ordered collection.
    #[must_use]
    pub fn after(self, cursor: impl fmt::Display) -> Self {
        Self { cursor: Some(cursor.to_string()), ..self }
    }

    /// Includes the time in each event.
    #[must_use]
    pub fn times(self) -> Self {
        Self { times: true, ..self }
    }

    /// Includes the author in each event that has one.
    #[must_use]
    pub fn authors(self) -> Self {
        Self { authors: true, ..self }
    }

    /// Includes the previous row in each event.
    #[must_use]
    pub fn previous(self) -> Self {
        Self { previous: true, ..self }
    }
}

impl EventKind {
    /// Returns the kind's name in the APIs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
        }
    }
}

impl Cause {
    /// Returns the cause's name in the APIs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Ttl => "ttl",
            Self::Lease => "lease",
        }
    }
}

impl Client {
    /// Opens a watch. It delivers every change that is made after this call returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `history_disabled` if the collection keeps no
    /// history, `compacted` if the history no longer reaches back to the cursor, or
    /// `future_revision` if the collection has not reached the cursor.
    pub async fn watch(&self, collection: &str, options: Options) -> Result<Watch, Error> {
        let mut query = options.keys.bounds().to_vec();
        query.extend(options.times.then(|| ("times", Bytes::from("true"))));
        query.extend(options.authors.then(|| ("authors", Bytes::from("true"))));
        query.extend(options.previous.then(|| ("previous", Bytes::from("true"))));
        let mut feed = Feed::new(self, &["watch", collection], &query)?;
        feed.cursor = options.cursor;
        let mut reader = Reader { feed, switched_at: None };
        let first = reader.next().await?;
        let rest = stream::try_unfold(reader, |mut reader| async move {
            Ok(Some((reader.next().await?, reader)))
        });
        Ok(Watch(stream::iter([Ok(first)]).chain(rest).fuse().boxed()))
    }
}

struct Reader {
    feed: Feed,
    /// When the watch last left a node because of stalled shards.
    switched_at: Option<Instant>,
}

impl Reader {
    async fn next(&mut self) -> Result<Batch, Error> {
        let batch: Batch = self.feed.next().await?;
        self.feed.cursor = Some(batch.cursor.clone());
        // This node may be the only one that cannot reach those shards.
        let may_switch = self.switched_at.is_none_or(|at| at.elapsed() >= SILENCE_MAX);
        if batch.stalled.is_some() && may_switch {
            self.switched_at = Some(Instant::now());
            self.feed.switch_endpoint();
        }
        Ok(batch)
    }
}

impl Stream for Watch {
    type Item = Result<Batch, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
