//! Follows the shards of one watcher that one group owns.
//!
//! A lane reads the group's state directly until it has caught up, and then subscribes to the feed.
//! It returns to direct reads whenever the feed lets it go.

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use api::query::{Found, Query, QueryError, Read, Reply};
use api::service::ProgressTarget;
use api::watch::{Event, Positions};
use api::{GroupId, ShardSet, Unavailable};
use raft::request::lookup::{self, Freshness};

use super::Subject;
use super::feed::{self, Subscription};

/// A subscribed lane reports its position at least this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How often it does so while its consumer waits for a position that the feed has not reached.
const TARGET_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The pause after a direct read that failed, or that found nothing to subscribe to.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Lane {
    subject: Arc<Subject>,
    pub(super) gid: GroupId,
    positions: Positions,
    subscription: Option<Subscription>,
    /// The subject's target. Each lane needs its own receiver to be woken by a change.
    progress: Option<ProgressTarget>,
    /// Since when the group's leader has not been confirmed, if the last attempt failed.
    unconfirmed_since: Option<Instant>,
    must_pause: bool,
}

/// The events that a lane has read, and its positions after them.
pub(super) struct Advance {
    pub(super) events: Vec<Arc<Event>>,
    pub(super) positions: Positions,
}

impl Lane {
    pub(super) fn new(subject: Arc<Subject>, gid: GroupId, positions: Positions) -> Self {
        Self {
            progress: subject.progress.clone(),
            subject,
            gid,
            positions,
            subscription: None,
            unconfirmed_since: None,
            must_pause: false,
        }
    }

    pub(super) fn shards(&self) -> ShardSet {
        self.positions.shards()
    }

    pub(super) fn unconfirmed_for(&self) -> Duration {
        self.unconfirmed_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Waits for events, but not for long. An error ends the watch.
    pub(super) async fn advance(mut self) -> (Self, Result<Advance, QueryError>) {
        let events = match self.subscription.take() {
            Some(subscription) => Ok(self.receive(subscription).await),
            None => Box::pin(self.read()).await,
        };
        let advance = events.map(|events| Advance { events, positions: self.positions.clone() });
        (self, advance)
    }

    async fn receive(&mut self, subscription: Subscription) -> Vec<Arc<Event>> {
        let is_awaited = self.positions.lowest() < Some(self.subject.target());
        let raised = OptionFuture::from(self.progress.as_mut().map(|target| target.0.changed()));
        tokio::select! {
            biased;
            () = subscription.queued() => {}
            Some(Ok(())) = raised => {}
            () = sleep(if is_awaited { TARGET_POLL_INTERVAL } else { REPORT_INTERVAL }) => {}
        }
        let delivery = subscription.take();
        self.positions.merge(&delivery.positions);
        self.unconfirmed_since = delivery.confirmed_at;
        self.subscription = delivery.confirmed_at.map(|_| subscription);
        delivery.events
    }

    /// Reads one page from the group, and subscribes to the feed if that was the last.
    async fn read(&mut self) -> Result<Vec<Arc<Event>>, QueryError> {
        if std::mem::replace(&mut self.must_pause, true) {
            sleep(RETRY_PAUSE).await;
        }
        let (subject, gid, started) = (Arc::clone(&self.subject), self.gid, Instant::now());
        let (range, after) = (subject.range.clone(), Some(self.positions.clone()));
        let read = Read::Changes { range, after, previous: subject.previous };
        let query = Query { collection: subject.collection, shards: self.shards(), read };
        // The read has its own task. A slow client does not poll its lanes, and a read that is not
        // polled would hold up the node's queue of queries.
        let reading = AbortOnDropHandle::new(tokio::spawn(async move {
            let (node, freshness) = (&subject.node, Freshness::Linearizable);
            lookup::send(node, gid, query, freshness, feed::read_deadline(node)).await
        }));
        let (served, events, position, more) =
            match reading.await.unwrap_or(Err(Unavailable::Stopping)) {
                Ok(Ok(Reply {
                    served, found: Found::Changes { events, position, more }, ..
                })) => (served, events, position, more),
                Ok(Err(error)) if error != QueryError::NotOwner => return Err(error),
                Err(Unavailable::Busy { .. }) => return Ok(Vec::new()),
                _ => {
                    self.unconfirmed_since.get_or_insert(started);
                    return Ok(Vec::new());
                }
            };
        self.positions.advance(served, position);
        let is_whole = served == self.shards();
        self.unconfirmed_since = self.unconfirmed_since.or(Some(started)).filter(|_| !is_whole);
        if is_whole && !more {
            self.subscription = feed::subscribe(&self.subject, gid, &self.positions, position);
        }
        self.must_pause = !more && self.subscription.is_none() && events.is_empty();
        Ok(events.into_iter().map(Arc::new).collect())
    }
}
