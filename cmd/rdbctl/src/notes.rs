//! Looks up a collection to explain a result that may surprise the user.
//!
//! A lookup that fails costs only its note, and `--quiet` makes none.

use std::time::Duration;

use client::Error;
use tokio::time::timeout;

use crate::context::Connection;
use crate::flags::Verbosity;

/// A lookup may need groups that the command does not, and must not wait for their outage to end.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the note for an empty result, if the collection does not exist.
pub(crate) async fn missing_collection(connection: &Connection, name: &str) -> Option<String> {
    // A role that is limited to a prefix may list collections, but not describe one.
    let names = look_up(connection, connection.client.list_collections()).await?;
    names.iter().all(|listed| listed != name).then(|| {
        format!("note: the collection `{name}` does not exist; see `rdbctl collections list`")
    })
}

/// Returns the note to print once a watch has started, if the collection has no history yet.
pub(crate) async fn history_turned_on(connection: &Connection, name: &str) -> Option<String> {
    let collection = look_up(connection, connection.client.collection(name)).await?;
    collection.history.is_none().then(|| {
        format!(
            "note: this watch turned on the history of `{name}`, which takes disk space and stays \
             on; `rdbctl collections set COLLECTION --history off` turns it off"
        )
    })
}

async fn look_up<T>(
    connection: &Connection,
    request: impl Future<Output = Result<T, Error>>,
) -> Option<T> {
    if connection.verbosity == Verbosity::Quiet {
        return None;
    }
    timeout(LOOKUP_TIMEOUT, request).await.ok()?.ok()
}
