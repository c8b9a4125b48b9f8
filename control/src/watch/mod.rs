//! Streams the changes of a collection to watchers.
//!
//! The state machine knows no watchers. A [`watcher`] is a position in each shard's history, and
//! pulls what follows it. It has one [`lane`] for each group that owns some of its shards. A lane
//! that has caught up subscribes to the node's [`feed`] for that group and collection, which reads
//! each change once for all subscribers. A lane that falls behind reads the state itself, a page at
//! a time.
//!
//! A compaction keeps a watch from starting in the past. One that has started reads on until the
//! changes are trimmed, because even a watch that keeps up reads them after they were applied.
//!
//! # Invariants
//!
//! * WATCH-2: a message's cursor covers exactly the events of that message and all earlier ones.

mod cursor;
mod feed;
mod lane;
mod pace;
mod page;
mod range_index;
mod subscribers;
mod watcher;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use api::collection::{CatalogChange, History, Layout};
use api::query::{QueryError, Read, ReadOutput, Reply};
use api::row::KeyRange;
use api::service::{Call, Consistency, RequestError, Tenant, Watch, WatchRequest, WatchStream};
use api::watch::Positions;
use api::{CollectionId, GroupId, ShardSet, Unavailable};
use node::Node;
use raft::Target;
use runtime::account::Account;
use runtime::budget::MemoryBudget;

use self::cursor::CursorFormat;
use crate::Control;
use crate::coordination::Steps;

pub(crate) use feed::Feeds;

/// How often a new watch checks whether all shards have started to record history.
const START_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a hashed watch that resumes waits to have its cursor checked by all groups. After that
/// it starts anyway, so that one lost group does not block the others.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// What one watcher follows.
struct Subject {
    node: Arc<Node>,
    feeds: Arc<Feeds>,
    /// The memory for the pages that it reads by itself.
    budget: MemoryBudget,
    collection: CollectionId,
    range: KeyRange,
    previous: bool,
    tenant: Tenant,
    /// Whether its start has been checked against compactions.
    has_started: bool,
}

impl Watch for Control {
    async fn watch(&self, call: Call, request: WatchRequest) -> Result<WatchStream, RequestError> {
        let cluster = self.node.cluster()?;
        let steps = Steps::new(call);
        request.cursor.as_deref().map_or(Ok(()), cursor::check_syntax)?;
        let target = self.watchable(&steps, &request).await?;

        let key = request.range.as_key();
        let shards = key.map_or(target.shards(), |key| [target.shard(key)].into_iter().collect());
        let format = CursorFormat::new(cluster.id, target);
        let positions = match &request.cursor {
            Some(cursor) if request.check_cursor => {
                self.check(&steps, target, format.parse(cursor, shards)?).await?
            }
            Some(cursor) => format.parse(cursor, shards)?,
            None => self.current_positions(&steps, target, shards).await?,
        };

        let node = Arc::clone(&self.node);
        let collection = target.id;
        let is_resumed = request.cursor.is_some();
        let WatchRequest { range, previous, progress, progress_interval, .. } = request;
        let account = Account::current();
        let budget =
            account.as_ref().map_or(&node.options.memory.responses, Account::budget).clone();
        let subject = Subject {
            node,
            feeds: Arc::clone(&self.feeds),
            budget,
            collection,
            range,
            previous,
            tenant: steps.read().tenant,
            has_started: request.check_cursor || request.is_checked,
        };
        Ok(watcher::messages(subject, format, (positions, is_resumed), progress, progress_interval))
    }
}

impl Control {
    /// Looks up the collection, and turns its history on if the request may do that.
    async fn watchable<'n>(
        &self,
        steps: &Steps,
        request: &'n WatchRequest,
    ) -> Result<Target<'n>, RequestError> {
        let name = || request.collection.clone();
        let target = match self.router.resolve(steps.read(), &request.collection).await? {
            Some(target) => target,
            None if request.cursor.is_some() => return Err(RequestError::Dropped),
            None => return Err(RequestError::NoSuchCollection { name: name() }),
        };

        match (target.settings.retention(), target.settings.history) {
            (Some(_), _) => Ok(target),
            (None, _) if request.cursor.is_some() => Err(RequestError::Compacted { oldest: None }),
            (None, History::Unset) if request.may_enable_history => {
                let history = History::Kept(Layout::Hashed.default_retention());
                let change = CatalogChange::SetHistory { name: name(), history, if_unset: true };
                let call = Call { request_id: None, ..steps.write() };
                self.router.meta_write(&*self.node.cluster()?, call, change).await?;
                Ok(target)
            }
            (None, _) => Err(RequestError::HistoryDisabled { collection: name() }),
        }
    }

    /// Reads the current position of each shard linearizably, once all of them record history.
    async fn current_positions(
        &self,
        steps: &Steps,
        target: Target<'_>,
        shards: ShardSet,
    ) -> Result<Positions, RequestError> {
        let replies = loop {
            let read = probe(None);
            let call = steps.read();
            match self
                .router
                .query(call.clone(), target, shards, read, Consistency::Linearizable)
                .await?
            {
                Ok(replies) => break replies,
                Err(QueryError::NoHistory) if call.timeout > 2 * START_POLL_INTERVAL => {
                    sleep(START_POLL_INTERVAL).await;
                }
                Err(QueryError::NoHistory) => {
                    return Err(Unavailable::Expired {
                        group: GroupId::META,
                        waited: steps.elapsed(),
                    }
                    .into());
                }
                Err(error) => return Err(error.into()),
            }
        };

        let mut positions = Positions::default();
        for reply in replies {
            if let ReadOutput::Changes { position, .. } = reply.found {
                positions.advance(reply.served, position);
            }
        }
        if positions.shards() == shards { Ok(positions) } else { Err(RequestError::NoGroups) }
    }

    /// Fails at once if the history after `positions` is gone, or has not reached them.
    async fn check(
        &self,
        steps: &Steps,
        target: Target<'_>,
        positions: Positions,
    ) -> Result<Positions, RequestError> {
        let is_hashed = target.layout() == Layout::Hashed;
        let timeout =
            steps.read().timeout.min(if is_hashed { CHECK_TIMEOUT } else { Duration::MAX });
        let call = steps.read().read_within(timeout);
        let read = probe(Some(positions.clone()));

        match self
            .router
            .query(call, target, positions.shards(), read, Consistency::Linearizable)
            .await
        {
            Ok(Ok(replies)) => check_reached(&positions, &replies).map(|()| positions),
            Ok(Err(error)) => Err(error.into()),
            Err(_) if is_hashed => Ok(positions),
            Err(error) => Err(error),
        }
    }
}

/// Fails if a position is beyond the end of its history. The replies are linearizable, so this
/// cluster cannot have issued such a cursor (WATCH-1), and a watch would skip the changes up to it.
fn check_reached(positions: &Positions, replies: &[Reply]) -> Result<(), RequestError> {
    for reply in replies {
        if let ReadOutput::Changes { position: current, .. } = reply.found
            && positions.subset(reply.served).highest() > Some(current)
        {
            return Err(RequestError::FutureRevision { current });
        }
    }
    Ok(())
}

/// Reads positions without any events.
fn probe(after: Option<Positions>) -> Read {
    let range = KeyRange { start: bytes::Bytes::new(), end: Some(bytes::Bytes::new()) };
    Read::Changes { range, after, previous: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hashed_cursor_is_compared_with_the_group_of_each_shard() {
        let [quiet, busy] = ["0-3", "4-9"].map(|shards| shards.parse().unwrap());
        let replies = [(quiet, 5), (busy, 90)].map(|(served, position)| {
            let found = ReadOutput::Changes { events: Vec::new(), position, more: false };
            Reply { served, applied: 1, term: 1, revision: 0, found }
        });
        let mut positions = Positions::uniform(busy, 90);
        positions.advance(quiet, 5);
        assert_eq!(check_reached(&positions, &replies), Ok(()));
        positions.advance("2".parse().unwrap(), 6);
        assert_eq!(
            check_reached(&positions, &replies),
            Err(RequestError::FutureRevision { current: 5 })
        );
    }
}
