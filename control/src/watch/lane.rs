//! Follows the shards of one watcher that one group owns.
//!
//! A lane reads the group's state directly until it has caught up, and then subscribes to the feed.
//! It returns to direct reads whenever the feed lets it go.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use api::limits::REQUEST_TIMEOUT_MAX;
use api::query::{Query, QueryError, Read, ReadOutput, Reply};
use api::watch::{Event, Positions};
use api::{GroupId, ShardSet, Unavailable};
use raft::request::lookup::{self, Freshness};

use super::Subject;
use super::feed::{self, Subscription};
use super::page::{self, Page};

/// The pause after a direct read that failed, or that found nothing to subscribe to.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A direct read that has waited about this long for memory lets the reads behind it go first.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);

/// How many reads of a lane may skip the read round, if its watch has just opened with one. The
/// second is for when the feed has overtaken the first.
const STALE_READS: u8 = 2;

pub(super) struct Lane {
    pub(super) gid: GroupId,
    pub(super) shards: ShardSet,
    /// Whether the lane reports the feed's position at its next poll, even without events.
    pub(super) must_report: bool,
    source: EventSource,
    /// Since when the group's leader has not been confirmed, if the last attempt failed.
    unconfirmed_since: Option<Instant>,
    /// What is left of [`STALE_READS`].
    stale_reads: u8,
}

/// Where a lane's next events come from.
enum EventSource {
    /// A direct read, which the next poll starts.
    Unread {
        pause: Duration,
    },
    /// A direct read. It has its own task, because a slow client does not poll its lanes, and a
    /// read that is not polled would hold up the node's queue of queries.
    Reading(AbortOnDropHandle<DirectRead>),
    Feed(Subscription),
}

struct DirectRead {
    page: Page,
    /// When its last attempt started. A wait for memory says nothing about the leader.
    started: Instant,
}

/// The events that a lane has read. An error ends the watch.
pub(super) type Advance = Result<Vec<Arc<Event>>, QueryError>;

impl Lane {
    /// `is_confirmed` says that a linearizable read has just checked the watcher's positions.
    pub(super) fn new(gid: GroupId, shards: ShardSet, is_confirmed: bool) -> Self {
        let stale_reads = if is_confirmed { STALE_READS } else { 0 };
        let source = EventSource::Unread { pause: Duration::ZERO };
        Self { gid, shards, must_report: false, source, unconfirmed_since: None, stale_reads }
    }

    /// Whether the lane has caught up, and follows the feed.
    pub(super) fn is_subscribed(&self) -> bool {
        matches!(self.source, EventSource::Feed(_))
    }

    pub(super) fn unconfirmed_for(&self, now: Instant) -> Duration {
        self.unconfirmed_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Returns the events that follow the watcher's `positions`, and moves those past them.
    pub(super) fn poll_advance(
        &mut self,
        cx: &mut Context<'_>,
        subject: &mut Subject,
        positions: &mut Positions,
    ) -> Poll<Advance> {
        match &mut self.source {
            EventSource::Feed(subscription) => {
                let must_report = std::mem::take(&mut self.must_report);
                let delivery = ready!(subscription.poll_take(cx, must_report));
                positions.merge(&delivery.positions);
                self.unconfirmed_since = delivery.confirmed_at;
                if delivery.confirmed_at.is_none() {
                    self.source = EventSource::Unread { pause: Duration::ZERO };
                }
                Poll::Ready(Ok(delivery.events))
            }
            &mut EventSource::Unread { pause } => {
                self.source = self.start_read(subject, positions.subset(self.shards), pause);
                self.poll_advance(cx, subject, positions)
            }
            EventSource::Reading(task) => {
                let read = ready!(task.poll_unpin(cx)).unwrap_or_else(|_| DirectRead {
                    page: Page {
                        result: Err(Unavailable::Stopping),
                        reservation: Default::default(),
                    },
                    started: Instant::now(),
                });
                Poll::Ready(self.finish_read(subject, positions, read))
            }
        }
    }

    /// Starts to read one page from the group.
    fn start_read(&self, subject: &Subject, after: Positions, pause: Duration) -> EventSource {
        let node = Arc::clone(&subject.node);
        let gid = self.gid;
        let range = subject.range.clone();
        let after = Some(after);
        let previous = subject.previous;
        // A watch that has started continues across a compaction.
        let read = if subject.has_started {
            Read::RetainedChanges { range, after, previous }
        } else {
            Read::Changes { range, after, previous }
        };
        let query = Query { collection: subject.collection, shards: self.shards, read };
        let tenant = subject.tenant;
        let budget = subject.budget.clone();
        let freshness =
            if self.stale_reads > 0 { Freshness::Stale } else { Freshness::Linearizable };

        let task = tokio::spawn(async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }

            let mut extra = Duration::ZERO;
            loop {
                let mut started = Instant::now();
                let attempt = || {
                    started = Instant::now();
                    let deadline = feed::read_deadline(&node) + extra;
                    let query = query.clone();
                    lookup::send(&*node, gid, query, freshness, deadline, tenant)
                };
                if let Some(page) = page::read(&budget, MEMORY_TIMEOUT, attempt).await {
                    return DirectRead { page, started };
                }

                // A revision is never split, so a large one could time out again and again.
                extra = REQUEST_TIMEOUT_MAX;
                sleep(RETRY_PAUSE).await;
            }
        });
        EventSource::Reading(AbortOnDropHandle::new(task))
    }

    /// Takes a page, and subscribes to the feed if it was the last.
    fn finish_read(
        &mut self,
        subject: &mut Subject,
        positions: &mut Positions,
        DirectRead { page, started }: DirectRead,
    ) -> Advance {
        // A replica that may be behind never fails the watch. A linearizable read decides that.
        let is_stale = self.stale_reads > 0;
        self.stale_reads = self.stale_reads.saturating_sub(1);
        let pause = if is_stale { Duration::ZERO } else { RETRY_PAUSE };
        self.source = EventSource::Unread { pause };

        let (served, events, position, more) = match page.result {
            Ok(Ok(Reply {
                served, found: ReadOutput::Changes { events, position, more }, ..
            })) => (served, events, position, more),
            Ok(Err(error)) if error != QueryError::NotOwner && !is_stale => return Err(error),
            _ => {
                self.unconfirmed_since.get_or_insert(started);
                return Ok(Vec::new());
            }
        };
        // A hashed watch opens without this check if one of its groups is slow.
        if !more && positions.subset(served).highest() > Some(position) {
            let future = QueryError::FutureRevision { current: position };
            return if is_stale { Ok(Vec::new()) } else { Err(future) };
        }
        subject.has_started = true;
        positions.advance(served, position);
        let is_whole = served == self.shards;
        self.unconfirmed_since = self.unconfirmed_since.or(Some(started)).filter(|_| !is_whole);
        if is_whole
            && !more
            && let Some(subscription) =
                feed::subscribe(subject, self.gid, positions.subset(self.shards), position)
        {
            self.source = EventSource::Feed(subscription);
            self.stale_reads = 0;
        } else if more || !events.is_empty() {
            self.source = EventSource::Unread { pause: Duration::ZERO };
        }
        Ok(page::share(events, page.reservation))
    }
}
