//! Reads the history of an ordered collection up to a given revision, through a watch.

use std::time::Duration;

use client::collections::Layout;
use client::watch::{Event, Options, Watch};
use client::{Client, Error, Keys};
use futures::TryStreamExt;
use tokio::time::timeout;

use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::table::escape_field;

/// The least time that a message may take. It can hold a revision of 64 MiB, and the watch may have
/// to leave a silent node first.
const MESSAGE_TIMEOUT_MIN: Duration = Duration::from_secs(60);

const RESTORE_HINT: &str =
    "`rdbctl collections restore COLLECTION --from SOURCE` brings rows back from a backup";

/// The changes of a collection, in the order of their revisions.
pub(crate) struct Changes {
    watch: Watch,
    timeout: Duration,
    /// All changes up to this revision have been returned.
    position: u64,
}

impl Changes {
    /// Starts after the revision `position`. A `timeout` can only extend the wait for a message.
    pub(crate) async fn open(
        client: &Client,
        collection: &str,
        options: Options,
        position: u64,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let watch = Box::pin(client.watch(collection, options.after(position))).await?;
        Ok(Self { watch, timeout: timeout.max(MESSAGE_TIMEOUT_MIN), position })
    }

    /// Returns the events of the next revisions, or `None` once `revision` has been read. The last
    /// events may be newer than that.
    pub(crate) async fn next_until(&mut self, revision: u64) -> Result<Option<Vec<Event>>, Error> {
        if self.position >= revision {
            return Ok(None);
        }
        // By itself, a watch waits forever for a cluster that is down.
        let next = timeout(self.timeout, self.watch.try_next()).await;
        let batch = next.unwrap_or(Ok(None))?.ok_or_else(|| Error::NotApplied {
            code: "no_answer".to_owned(),
            message: format!("no node sent the changes after revision {} in time", self.position),
        })?;
        self.position = batch.cursor.parse().map_err(|_| Error::Garbled {
            message: format!("the cursor {:?} is not a revision", batch.cursor),
        })?;
        Ok(Some(batch.events))
    }
}

/// Fails unless the collection exists and is ordered.
pub(crate) async fn require_ordered(client: &Client, collection: &str) -> Result<(), CommandError> {
    // A role that is limited to a prefix may list collections, but not describe one.
    let all = client.collections().await.map_err(read_error)?;
    let (exit, problem) = match all.iter().find(|listed| listed.name == collection) {
        Some(listed) if listed.layout == Layout::Ordered => return Ok(()),
        Some(_) => (Exit::Conflict, "is hashed, so it has no revisions"),
        None => (Exit::NotFound, "does not exist"),
    };
    let message = format!("the collection {} {problem}", escape_field(collection));
    Err(CommandError { exit, message, hint: RESTORE_HINT.to_owned() })
}

/// Reads the collection's revision, which needs permission only for these keys.
pub(crate) async fn current_revision(
    client: &Client,
    name: &str,
    keys: &Keys,
) -> Result<u64, Error> {
    let page = client.kv(name).scan(keys.clone()).keys_only().page_size(1).page().await?;
    required(page.revision)
}

/// Converts the error of a read. If the history is gone, the hint points to backups.
pub(crate) fn history_error(error: Error) -> CommandError {
    if matches!(error.code(), Some("compacted" | "dropped")) {
        return CommandError { hint: RESTORE_HINT.to_owned(), ..read_error(error) };
    }
    read_error(error)
}

/// Returns a revision that the response about an ordered collection must have.
pub(crate) fn required(revision: Option<u64>) -> Result<u64, Error> {
    revision.ok_or_else(|| Error::Rejected {
        status: 410,
        code: "dropped".to_owned(),
        message: "the collection was dropped".to_owned(),
    })
}
