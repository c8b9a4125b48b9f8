//! Notes that a collection does not exist, which often means that its name is misspelled.

use crate::context::Connection;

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
    // A role that is limited to a prefix may list collections, but not describe one.
    let listed = connection.look_up(connection.client.collections()).await;
    listed.is_some_and(|all| all.iter().all(|listed| listed.name != collection))
}
