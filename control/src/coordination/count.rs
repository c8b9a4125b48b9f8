//! Counts the rows of a collection.

use api::collection::Layout;
use api::query::{Found, Read};
use api::service::{Call, Count, Counted, RequestError};
use raft::Router;

/// Counts a range. A hashed collection is counted in each group at that group's own instant.
pub(crate) async fn count(
    router: &Router,
    call: Call,
    count: Count,
) -> Result<Counted, RequestError> {
    let Count { collection, range, revision, consistency } = count;
    let read = |layout| {
        let can_read = layout == Layout::Ordered || revision.is_none();
        can_read.then(|| Read::Count { range: range.clone(), revision })
    };
    let mut counted = Counted::default();
    let Some((target, replies)) =
        router.read_collection(call, &collection, consistency, read).await?
    else {
        return Ok(counted);
    };
    for reply in replies {
        let Found::Count(rows) = reply.found else { continue };
        counted.rows += rows;
        counted.revision =
            (target.layout() == Layout::Ordered).then(|| revision.unwrap_or(reply.revision));
    }
    Ok(counted)
}
