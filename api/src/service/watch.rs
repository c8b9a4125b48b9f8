//! The role of a node that streams changes.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use tokio::sync::watch;

use super::{Call, RequestError, Response};
use crate::ShardSet;
use crate::limits::WATCH_PROGRESS_INTERVAL;
use crate::row::KeyRange;
use crate::watch::Event;

/// Streams the changes of a collection.
///
/// Every change arrives exactly once. In an ordered collection, changes arrive in the order of
/// their revisions, and in a hashed one in order for each key.
pub trait Watch {
    /// Opens a watch. The call's timeout applies only to opening it.
    fn watch(&self, call: Call, request: WatchRequest) -> impl Response<WatchStream>;
}

/// The messages of a watch. The first one has no events and arrives at once. The stream ends only
/// after an error. It reads nothing ahead of a slow consumer beyond a small buffer.
pub type WatchStream = BoxStream<'static, Result<WatchMessage, RequestError>>;

/// What to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRequest {
    /// The collection's name.
    pub collection: String,
    /// The keys.
    pub range: KeyRange,
    /// The cursor of the last message that was processed. Without one, the watch starts now.
    pub cursor: Option<String>,
    /// Whether opening fails if the cursor is compacted or in the future, which costs a
    /// linearizable read. Otherwise the stream fails after its first message, or waits.
    pub check_cursor: bool,
    /// Whether the caller has just made a linearizable read at the cursor's revision. A compaction
    /// since then does not fail the watch.
    pub is_checked: bool,
    /// Whether events must include the previous row. They may include it anyway.
    pub previous: bool,
    /// Whether the client gets the events' authors. The events may have them anyway.
    pub authors: bool,
    /// Whether the caller may turn on the history of a hashed collection whose setting is unset.
    pub may_enable_history: bool,
    /// Asks for progress sooner than every few seconds.
    pub progress: Option<ProgressTarget>,
    /// The longest time between two messages.
    pub progress_interval: Duration,
}

impl WatchRequest {
    /// A watch that checks its cursor, includes previous rows, and never turns history on.
    pub fn new(collection: impl Into<String>, range: KeyRange, cursor: Option<String>) -> Self {
        Self {
            collection: collection.into(),
            range,
            cursor,
            check_cursor: true,
            is_checked: false,
            previous: true,
            authors: false,
            may_enable_history: false,
            progress: None,
            progress_interval: WATCH_PROGRESS_INTERVAL,
        }
    }

    /// A watch of an ordered collection after `revision`, which needs no read to open.
    pub fn after(collection: impl Into<String>, range: KeyRange, revision: u64) -> Self {
        Self { check_cursor: false, ..Self::new(collection, range, Some(revision.to_string())) }
    }
}

/// A revision that the consumer of a watch is waiting for, and may raise at any time. The watch
/// sends a message as soon as it has delivered all changes up to there.
#[derive(Clone, Debug)]
pub struct ProgressTarget(pub watch::Receiver<u64>);

impl PartialEq for ProgressTarget {
    fn eq(&self, other: &Self) -> bool {
        self.0.same_channel(&other.0)
    }
}

impl Eq for ProgressTarget {}

/// Some changes, or progress if it has none. A version is never split over two messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchMessage {
    /// Resumes the watch after this message. For an ordered collection it is a revision.
    pub cursor: String,
    /// The changes.
    pub events: Vec<Arc<Event>>,
    /// The shards of a hashed collection whose group has had no confirmed leader for some seconds.
    /// Their changes arrive once it has one again.
    pub stalled: ShardSet,
}
