//! Counts the rows of a collection.
//!
//! etcd's API reports with every page of a list how many rows remain. Once the list's revision is
//! older than the state's journal of keys, a count visits each row that has changed since, which
//! would make the list quadratic. But a revision never changes, so a count is remembered, and the
//! next one only subtracts the rows between the two starts.

use std::collections::VecDeque;

use parking_lot::Mutex;

use api::collection::Layout;
use api::query::{Read, ReadOutput};
use api::row::KeyRange;
use api::service::{Call, Count, Counted, RequestError};
use node::Router;

/// The most counts that are remembered, which is one for each large list in progress.
const REMEMBERED_MAX: usize = 256;

/// A smaller range is cheap to count again.
const REMEMBERED_ROWS_MIN: u64 = 1_000;

/// The recent counts of ordered collections, newest first. The lock is held for a lookup only.
#[derive(Default)]
pub(crate) struct RecentCounts(Mutex<VecDeque<Remembered>>);

/// The name identifies the rows, because a re-created collection never repeats a revision.
struct Remembered {
    collection: String,
    revision: u64,
    range: KeyRange,
    rows: u64,
}

impl RecentCounts {
    /// Counts a range. A hashed collection is counted in each group at that group's own instant.
    pub(crate) async fn count(
        &self,
        router: &Router,
        call: Call,
        count: Count,
    ) -> Result<Counted, RequestError> {
        let counted = match self.take(&count) {
            Some(earlier) => {
                let range = KeyRange { end: Some(count.range.start.clone()), ..earlier.range };
                let gap = read(router, call, &Count { range, ..count.clone() }).await?;
                // Without a revision, the collection no longer exists.
                Counted { rows: gap.revision.map_or(0, |_| earlier.rows - gap.rows), ..gap }
            }
            None => read(router, call, &count).await?,
        };

        if let Counted { rows: rows @ REMEMBERED_ROWS_MIN.., revision: Some(revision) } = counted {
            let mut recent = self.0.lock();
            let Count { collection, range, .. } = count;
            recent.push_front(Remembered { collection, revision, range, rows });
            recent.truncate(REMEMBERED_MAX);
        }
        Ok(counted)
    }

    /// Removes the newest count that differs from this one only by an earlier start.
    fn take(&self, Count { collection, range, revision, .. }: &Count) -> Option<Remembered> {
        let mut recent = self.0.lock();
        let index = recent.iter().position(|earlier| {
            (Some(earlier.revision), &earlier.collection, &earlier.range.end)
                == (*revision, collection, &range.end)
                && earlier.range.contains(&range.start)
        })?;
        recent.remove(index)
    }
}

async fn read(router: &Router, call: Call, count: &Count) -> Result<Counted, RequestError> {
    let Count { collection, range, revision, consistency } = count;
    let read = |layout| {
        let can_read = layout == Layout::Ordered || revision.is_none();
        can_read.then(|| Read::Count { range: range.clone(), revision: *revision })
    };
    let mut counted = Counted::default();
    let Some((target, replies)) =
        router.read_collection(call, collection, *consistency, read).await?
    else {
        return Ok(counted);
    };

    for reply in replies {
        let ReadOutput::Count(rows) = reply.found else { continue };
        counted.rows += rows;
        counted.revision =
            (target.layout() == Layout::Ordered).then(|| revision.unwrap_or(reply.revision));
    }
    Ok(counted)
}
