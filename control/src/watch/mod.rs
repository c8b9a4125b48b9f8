//! Streams the changes of a collection to watchers.
//!
//! The state machine knows no watchers. A watcher is a position in each shard's history, and pulls
//! what follows it. It has one [`lane`] for each group that owns some of its shards. A lane that
//! has caught up subscribes to the node's [`feed`] for that group and collection, which reads each
//! change once for all subscribers. A lane that falls behind reads the state itself, a page at a
//! time.
//!
//! # Invariants
//!
//! * WATCH-2: a message's cursor covers exactly the events of that message and all earlier ones.

mod cursor;
mod feed;
mod lane;
mod subscribers;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};

use api::collection::{Change, History, Layout};
use api::limits::{WATCH_PROGRESS_INTERVAL, WATCH_STALL_TIMEOUT};
use api::query::{Found, QueryError, Read};
use api::row::KeyRange;
use api::service::{
    Call, Consistency, ProgressTarget, RequestError, Watch, WatchMessage, WatchRequest, WatchStream,
};
use api::watch::{Event, Positions};
use api::{CollectionId, GroupId, ShardSet, Unavailable};
use raft::{Node, Target};
use state::meta::ShardOwner;

use self::cursor::CursorFormat;
use self::lane::{Advance, Lane};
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
    collection: CollectionId,
    range: KeyRange,
    previous: bool,
    progress: Option<ProgressTarget>,
}

impl Subject {
    /// The position that the watcher's consumer is waiting for, or 0.
    fn target(&self) -> u64 {
        self.progress.as_ref().map_or(0, |target| *target.0.borrow())
    }
}

struct Watcher {
    subject: Arc<Subject>,
    format: CursorFormat,
    /// What has been returned to the client.
    positions: Positions,
    /// The lowest position in the last message.
    reported: u64,
    /// The shard map that the lanes were made for.
    owners: Arc<Vec<ShardOwner>>,
    lanes: FuturesUnordered<BoxFuture<'static, (Lane, Result<Advance, QueryError>)>>,
    stalled: ShardSet,
    progress_due: Instant,
}

impl Watch for Control {
    async fn watch(&self, call: Call, request: WatchRequest) -> Result<WatchStream, RequestError> {
        let (cluster, steps) = (self.node.cluster()?, Steps::new(call));
        request.cursor.as_deref().map_or(Ok(()), cursor::check_syntax)?;
        let target = self.watchable(&steps, &request).await?;
        let key = request.range.as_key();
        let shards = key.map_or(target.shards(), |key| ShardSet::from_iter([target.shard(key)]));
        let format = CursorFormat::new(cluster.id, target);
        let positions = match &request.cursor {
            Some(cursor) if request.check_cursor => {
                self.check(&steps, target, format.parse(cursor, shards)?).await?
            }
            Some(cursor) => format.parse(cursor, shards)?,
            None => self.current_positions(&steps, target, shards).await?,
        };
        let (node, feeds, collection) =
            (Arc::clone(&self.node), Arc::clone(&self.feeds), target.id);
        let WatchRequest { range, previous, progress, .. } = request;
        let watcher = Watcher {
            subject: Arc::new(Subject { node, feeds, collection, range, previous, progress }),
            format,
            positions,
            reported: 0,
            owners: Arc::default(),
            lanes: FuturesUnordered::new(),
            stalled: ShardSet::default(),
            progress_due: Instant::now(),
        };
        let messages = futures::stream::try_unfold(watcher, |mut watcher| async move {
            watcher.next().await.map(|message| Some((message, watcher)))
        });
        Ok(messages.boxed())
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
                let change = Change::SetHistory { name: name(), history, if_unset: true };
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
            let (read, call) = (probe(None), steps.read());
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
            if let Found::Changes { position, .. } = reply.found {
                positions.advance(reply.served, position);
            }
        }
        if positions.shards() == shards { Ok(positions) } else { Err(RequestError::NoGroups) }
    }

    /// Fails at once if the history after `positions` is gone.
    async fn check(
        &self,
        steps: &Steps,
        target: Target<'_>,
        positions: Positions,
    ) -> Result<Positions, RequestError> {
        let is_hashed = target.layout() == Layout::Hashed;
        let timeout =
            steps.read().timeout.min(if is_hashed { CHECK_TIMEOUT } else { Duration::MAX });
        let (call, read) = (Call::within(timeout), probe(Some(positions.clone())));
        match self
            .router
            .query(call, target, positions.shards(), read, Consistency::Linearizable)
            .await
        {
            Ok(Ok(_)) => Ok(positions),
            Ok(Err(error)) => Err(error.into()),
            Err(_) if is_hashed => Ok(positions),
            Err(error) => Err(error),
        }
    }
}

/// Reads positions without any events.
fn probe(after: Option<Positions>) -> Read {
    let range = KeyRange { start: bytes::Bytes::new(), end: Some(bytes::Bytes::new()) };
    Read::Changes { range, after, previous: false }
}

impl Watcher {
    async fn next(&mut self) -> Result<WatchMessage, RequestError> {
        loop {
            self.follow_map()?;
            if Instant::now() >= self.progress_due {
                return Ok(self.message(Vec::new()));
            }
            let (lane, advance) = tokio::select! {
                biased;
                Some(next) = self.lanes.next() => next,
                () = sleep_until(self.progress_due) => continue,
            };
            let Advance { events, positions } = advance?;
            self.positions.merge(&positions);
            let is_stalled = lane.unconfirmed_for() >= WATCH_STALL_TIMEOUT;
            if is_stalled && self.format.is_ordered() && events.is_empty() {
                // The client can do better at another node.
                return Err(Unavailable::NoLeader { group: lane.gid }.into());
            }
            let shards = lane.shards();
            self.stalled = if is_stalled { self.stalled | shards } else { self.stalled - shards };
            self.lanes.push(Box::pin(lane.advance()));
            let (target, position) = (self.subject.target(), self.positions.lowest().unwrap_or(0));
            if !events.is_empty() || (self.reported < target && target <= position) {
                return Ok(self.message(events));
            }
        }
    }

    /// Replaces the lanes when shards have moved. Whatever the old ones had read but not returned
    /// is read again.
    fn follow_map(&mut self) -> Result<(), RequestError> {
        let meta = self.subject.node.cluster()?.meta()?;
        if Arc::ptr_eq(&meta.shards, &self.owners) {
            return Ok(());
        }
        let old = std::mem::replace(&mut self.owners, Arc::clone(&meta.shards));
        let shards = self.positions.shards();
        let stays =
            |shard: api::ShardId| old.get(usize::from(shard.0)).copied() == meta.shard(shard);
        if shards.iter().all(stays) {
            return Ok(());
        }
        if shards.iter().any(|shard| meta.owner(shard).is_none()) {
            return Err(RequestError::NoGroups);
        }
        self.lanes.clear();
        for (gid, shards) in meta.owners_of(shards) {
            let lane = Lane::new(Arc::clone(&self.subject), gid, self.positions.of(shards));
            self.lanes.push(Box::pin(lane.advance()));
        }
        Ok(())
    }

    fn message(&mut self, events: Vec<Arc<Event>>) -> WatchMessage {
        self.progress_due = Instant::now() + WATCH_PROGRESS_INTERVAL;
        self.reported = self.positions.lowest().unwrap_or(0);
        WatchMessage { cursor: self.format.write(&self.positions), events, stalled: self.stalled }
    }
}
