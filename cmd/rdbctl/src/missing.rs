//! Notes that a collection does not exist, which often means that its name is misspelled.

use std::time::Duration;

use tokio::time::timeout;

use crate::context::Connection;
use crate::flags::Verbosity;

/// A note must not hold up a command for long, for example while the meta group has no leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the note for an empty result, if the collection is missing.
pub(crate) async fn note(connection: &Connection, collection: &str) -> Option<String> {
    let note = format!("note: the collection {collection:?} does not exist");
    needs_note(connection, collection).await.then_some(note)
}

/// Returns the note to print once a lease or a lock has created the collection, if it is missing.
pub(crate) async fn creation_note(connection: &Connection, collection: &str) -> Option<String> {
    let note = format!("note: created the ordered collection {collection:?}");
    needs_note(connection, collection).await.then_some(note)
}

async fn needs_note(connection: &Connection, collection: &str) -> bool {
    if connection.verbosity == Verbosity::Quiet {
        return false;
    }
    // A role that is limited to a prefix may list collections, but not describe one.
    let listed = timeout(LOOKUP_TIMEOUT, connection.client.collections()).await;
    matches!(listed, Ok(Ok(all)) if all.iter().all(|listed| listed.name != collection))
}
