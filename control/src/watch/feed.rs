//! Reads the new changes of one collection in one group once, for all watchers on this node.
//!
//! A feed exists while it has subscribers, and follows the shards that they have brought. It reads
//! after each log entry, as far as its [`Pace`] allows. It lets go of a subscriber that is slow or
//! whose shard has left, and of all of them after an error. They then read for themselves.
//!
//! A feed never waits for its subscribers to free memory. If a page does not fit, it lets go of
//! those whose keys the page changes, and each of them waits for its own principal's memory. The
//! others stay, because thousands of direct reads might never catch up with the writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use api::query::{Query, QueryError, Read, ReadOutput, Reply};
use api::row::KeyRange;
use api::service::Tenant;
use api::watch::{Event, Positions};
use api::{CollectionId, GroupId, ShardSet};
use node::Node;
use raft::request::lookup::{self, Freshness};
use runtime::budget::{MemoryBudget, Reservation};

use super::Subject;
use super::pace::Pace;
use super::page;
use super::subscribers::Subscribers;

/// How often a feed confirms that the group has a leader, and that its replica is current.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a read that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The timeout of one read on a local network.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The feeds of one node. The map's lock is taken before a feed's.
#[derive(Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<FeedKey, Arc<Mutex<Feed>>>>);

type FeedKey = (GroupId, CollectionId);

struct Feed {
    /// How far it has read.
    positions: Positions,
    confirmed_at: Instant,
    subscribers: Subscribers,
    /// Its share of the memory for events, so that unread watches leave some to other feeds.
    budget: MemoryBudget,
}

struct FeedPage {
    page: page::Page,
    /// Whether its events can be queued. Otherwise they only show which keys have changed.
    fits: bool,
}

/// A lane's place in a feed.
pub(super) struct Subscription {
    feed: Arc<Mutex<Feed>>,
    id: u64,
}

/// What a feed had queued for a subscriber.
pub(super) struct Delivery {
    pub(super) events: Vec<Arc<Event>>,
    /// The subscriber's positions after those events.
    pub(super) positions: Positions,
    /// When the feed last confirmed the leader, or `None` if it has let the subscriber go.
    pub(super) confirmed_at: Option<Instant>,
}

/// Subscribes a lane that has just read all of its shards up to `position`. Fails if the feed has
/// moved past that meanwhile.
pub(super) fn subscribe(
    subject: &Subject,
    gid: GroupId,
    positions: Positions,
    position: u64,
) -> Option<Subscription> {
    let key = (gid, subject.collection);
    let shards = positions.shards();

    // The map is locked before the feed, and until the subscriber is added. Otherwise `run` could
    // find the feed unused, and end it.
    let mut feeds = subject.feeds.0.lock();
    let feed = Arc::clone(feeds.entry(key).or_insert_with(|| {
        let events = &subject.node.options.memory.events;
        let budget = events.share(events.capacity() / 2);
        let feed = Arc::new(Mutex::new(Feed {
            positions: Positions::default(),
            confirmed_at: Instant::now(),
            subscribers: Subscribers::default(),
            budget,
        }));
        let node = Arc::clone(&subject.node);
        let feeds = Arc::clone(&subject.feeds);
        subject.node.spawn(run(node, feeds, key, Arc::clone(&feed)));
        feed
    }));

    let mut state = feed.lock();
    if state.positions.subset(shards).highest() > Some(position) {
        return None;
    }
    let new = shards - state.positions.shards();
    state.positions.advance(new, position);
    let id = state.subscribers.add(subject.range.clone(), positions);
    drop(state);
    Some(Subscription { feed, id })
}

impl Subscription {
    /// Takes all events that are queued. Unless it `must_report`, it first waits until there are
    /// some, or the feed has let the subscriber go.
    pub(super) fn poll_take(&self, cx: &Context<'_>, must_report: bool) -> Poll<Delivery> {
        let Feed { positions, confirmed_at, subscribers, .. } = &mut *self.feed.lock();
        if !must_report && subscribers.poll_queued(self.id, cx).is_pending() {
            return Poll::Pending;
        }
        let (events, positions, is_attached) = subscribers.take(self.id, positions);
        let confirmed_at = is_attached.then_some(*confirmed_at);
        Poll::Ready(Delivery { events, positions, confirmed_at })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.feed.lock().subscribers.remove(self.id);
    }
}

/// The deadline of a read that starts now.
pub(super) fn read_deadline(node: &Node) -> Instant {
    Instant::now() + READ_TIMEOUT + 6 * node.peers.round_trips().cluster
}

async fn run(node: Arc<Node>, feeds: Arc<Feeds>, key: FeedKey, feed: Arc<Mutex<Feed>>) {
    let budget = feed.lock().budget.clone();
    let mut applied = None;
    let mut pace = Pace::default();
    loop {
        let (after, confirmed_at) = {
            // Both locks are held, the map's first, so that no lane joins a feed that is ending.
            let mut feeds = feeds.0.lock();
            let feed = feed.lock();
            if !feed.subscribers.any_attached() {
                feeds.remove(&key);
                return;
            }
            (feed.positions.clone(), feed.confirmed_at)
        };

        let started = Instant::now();
        let shards = after.shards();
        let freshness = match applied.take().filter(|_| started < confirmed_at + CONFIRM_INTERVAL) {
            Some(index) => Freshness::After(index),
            None => Freshness::Linearizable,
        };
        let Some(FeedPage { page, fits }) = read_page(&node, key, after, freshness, &budget).await
        else {
            feed.lock().release(ShardSet::ALL);
            continue;
        };

        let pause = match page.result {
            Ok(Ok(Reply {
                served,
                applied: index,
                found: ReadOutput::Changes { events, position, more },
                ..
            })) => {
                let mut feed = feed.lock();
                if freshness == Freshness::Linearizable {
                    feed.confirmed_at = Instant::now();
                }
                feed.release(shards - served);

                // The positions advance last, because a detached subscriber resumes from them.
                let count = events.len();
                let work = if fits {
                    feed.publish(events, page.reservation, served)
                } else {
                    feed.skip(&events)
                };
                feed.positions.advance(served, position);
                applied = Some(if more { 0 } else { index });
                if more { None } else { pace.pause(count, work, started.elapsed()) }
            }
            // A replica that is behind proves nothing. The next read is linearizable.
            Ok(Err(_)) if freshness != Freshness::Linearizable => None,
            Ok(Err(QueryError::NotOwner)) => {
                feed.lock().release(shards);
                None
            }
            Ok(_) => {
                feed.lock().release(ShardSet::ALL);
                None
            }
            Err(_) => Some(RETRY_PAUSE),
        };

        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
}

/// Reads the changes that follow `after`. If they exceed the feed's `budget`, it reads them without
/// previous values, and borrows the memory from the node's responses.
async fn read_page(
    node: &Node,
    key: FeedKey,
    after: Positions,
    freshness: Freshness,
    budget: &MemoryBudget,
) -> Option<FeedPage> {
    let (gid, collection) = key;
    let attempt = |previous| {
        let range = KeyRange::default();
        let read = Read::RetainedChanges { range, after: Some(after.clone()), previous };
        let query = Query { collection, shards: after.shards(), read };
        lookup::send(node, gid, query, freshness, read_deadline(node), Tenant::Feed)
    };

    if let Some(page) = page::read(budget, Duration::ZERO, || attempt(true)).await {
        return Some(FeedPage { page, fits: true });
    }
    let page = page::read(&node.options.memory.responses, READ_TIMEOUT, || attempt(false)).await?;
    Some(FeedPage { page, fits: false })
}

impl Feed {
    /// Queues the events of a page. Returns the number of events plus that of their deliveries.
    fn publish(
        &mut self,
        events: Vec<Event>,
        mut reservation: Reservation,
        served: ShardSet,
    ) -> usize {
        let mut work = events.len();
        let queue_bytes = self.subscribers.queue_bytes(&events);
        if queue_bytes > 0 {
            // A small page has no reservation yet, but a queue can hold many of them.
            let event_bytes: usize = events.iter().map(Event::bytes).sum();
            let missing = event_bytes.saturating_sub(reservation.bytes()) + queue_bytes;
            if !self.budget.grow(&mut reservation, missing) {
                return self.skip(&events);
            }

            for event in page::share(events, reservation) {
                work += self.subscribers.deliver(&event, &self.positions, served);
            }
        }
        work
    }

    /// Lets go of the subscribers that need one of these events. Returns the number of events.
    fn skip(&mut self, events: &[Event]) -> usize {
        self.subscribers.detach_matching(events, &self.positions);
        events.len()
    }

    /// Stops following `shards`, and lets go of their subscribers.
    fn release(&mut self, shards: ShardSet) {
        if !shards.is_empty() {
            self.subscribers.detach_from(shards, &self.positions);
            self.positions = self.positions.subset(ShardSet::ALL - shards);
        }
    }
}
