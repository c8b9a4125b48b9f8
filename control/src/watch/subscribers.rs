//! Queues a feed's events for the subscribers whose keys they concern.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use api::ShardSet;
use api::row::KeyRange;
use api::watch::{Event, Positions};
use failpoints::bounds::or_tiny;

use super::range_index::RangeIndex;

/// A subscriber with this much queued is detached at the end of the current version.
const QUEUE_BYTES_MAX: usize = 256 << 10;

/// The subscribers of one feed.
#[derive(Default)]
pub(super) struct Subscribers {
    all: BTreeMap<u64, Subscriber>,
    next_id: u64,
    /// The attached subscribers.
    index: RangeIndex,
}

struct Subscriber {
    range: KeyRange,
    /// Where it joined. Events up to there are not for it.
    joined: Positions,
    events: Vec<Arc<Event>>,
    bytes: usize,
    /// Wakes the task that last waited for its events.
    waker: Waker,
    /// Its positions after the queued events, once it is detached.
    detached_at: Option<Positions>,
}

impl Subscribers {
    pub(super) fn add(&mut self, range: KeyRange, joined: Positions) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.index.insert(id, &range);
        let subscriber = Subscriber {
            range,
            joined,
            events: Vec::new(),
            bytes: 0,
            waker: Waker::noop().clone(),
            detached_at: None,
        };
        self.all.insert(id, subscriber);
        id
    }

    pub(super) fn remove(&mut self, id: u64) {
        if let Some(subscriber) = self.all.remove(&id) {
            self.index.remove(id, &subscriber.range);
        }
    }

    pub(super) fn any_attached(&self) -> bool {
        !self.index.is_empty()
    }

    /// Ready when a subscriber has events, or is detached.
    pub(super) fn poll_queued(&mut self, id: u64, cx: &Context<'_>) -> Poll<()> {
        let subscriber = self.get(id);
        if !subscriber.events.is_empty() || subscriber.detached_at.is_some() {
            return Poll::Ready(());
        }
        subscriber.waker.clone_from(cx.waker());
        Poll::Pending
    }

    /// Takes a subscriber's events. Returns them with its positions after them, and whether it is
    /// still attached. `feed` is how far the feed has read.
    pub(super) fn take(&mut self, id: u64, feed: &Positions) -> (Vec<Arc<Event>>, Positions, bool) {
        let subscriber = self.get(id);
        subscriber.bytes = 0;
        let events = std::mem::take(&mut subscriber.events);
        match &subscriber.detached_at {
            Some(positions) => (events, positions.clone(), false),
            None => (events, feed.subset(subscriber.joined.shards()), true),
        }
    }

    /// The most memory that the queues need to refer to these events.
    pub(super) fn queue_bytes(&self, events: &[Event]) -> usize {
        let deliveries = events.iter().map(|event| self.index.matching(&event.row.key).count());
        deliveries.sum::<usize>() * size_of::<Arc<Event>>()
    }

    /// Queues the next event of a page. `feed` is how far the feed had read before that page, which
    /// covers the shards `served`. Returns the number of subscribers that got it.
    pub(super) fn deliver(
        &mut self,
        event: &Arc<Event>,
        feed: &Positions,
        served: ShardSet,
    ) -> usize {
        let version = event.row.version;
        let mut slow = Vec::new();
        let mut queued = 0;
        for id in self.index.matching(&event.row.key) {
            let Some(subscriber) = self.all.get_mut(&id) else { continue };
            if subscriber.joined.get(event.shard).is_none_or(|joined| version <= joined) {
                continue;
            }

            // A position cannot lie inside a version, so a full queue still takes the rest of one.
            let is_new_version =
                subscriber.events.last().is_some_and(|last| last.row.version != version);
            if is_new_version && subscriber.bytes >= or_tiny(QUEUE_BYTES_MAX, 1) {
                slow.push(id);
                continue;
            }

            if subscriber.events.is_empty() {
                subscriber.waker.wake_by_ref();
            }
            subscriber.bytes += event.bytes();
            subscriber.events.push(Arc::clone(event));
            queued += 1;
        }

        for id in slow {
            let mut positions = feed.clone();
            positions.advance(served, version - 1);
            self.detach(id, &positions);
        }
        queued
    }

    /// Detaches the subscribers of any of `shards`.
    pub(super) fn detach_from(&mut self, shards: ShardSet, feed: &Positions) {
        let affected =
            self.all.iter().filter(|(_, subscriber)| subscriber.joined.shards().overlaps(shards));
        let ids: Vec<_> = affected.map(|(id, _)| *id).collect();
        for id in ids {
            self.detach(id, feed);
        }
    }

    /// Detaches the subscribers of the keys of `events`, which follow the positions `feed`.
    pub(super) fn detach_matching(&mut self, events: &[Event], feed: &Positions) {
        for event in events {
            let ids: Vec<_> = self.index.matching(&event.row.key).collect();
            for id in ids {
                self.detach(id, feed);
            }
        }
    }

    fn get(&mut self, id: u64) -> &mut Subscriber {
        self.all.get_mut(&id).expect("a subscriber lives as long as its subscription")
    }

    fn detach(&mut self, id: u64, feed: &Positions) {
        let Some(subscriber) =
            self.all.get_mut(&id).filter(|subscriber| subscriber.detached_at.is_none())
        else {
            return;
        };
        subscriber.detached_at = Some(feed.subset(subscriber.joined.shards()));
        subscriber.waker.wake_by_ref();
        self.index.remove(id, &subscriber.range);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::Wake;

    use api::ShardId;
    use api::row::Row;
    use api::watch::EventKind;

    use super::*;

    fn event(key: &'static str, version: u64, bytes: usize) -> Arc<Event> {
        let row = Row { key: key.into(), value: vec![0; bytes].into(), version, ..Row::default() };
        Arc::new(Event {
            shard: ShardId(0),
            kind: EventKind::Put,
            row,
            previous: None,
            time_ms: 0,
            author: None,
        })
    }

    fn at(position: u64) -> Positions {
        Positions::uniform(ShardSet::ALL, position)
    }

    #[test]
    fn an_event_reaches_the_subscribers_of_its_key_that_joined_before_it() {
        let mut subscribers = Subscribers::default();
        let between = KeyRange { start: "aa".into(), end: Some("c".into()) };
        let ranges =
            [KeyRange::key("a".into()), KeyRange::prefix("a".into()), between, KeyRange::default()];
        let ids = ranges.map(|range| subscribers.add(range, at(1)));
        for (key, version) in [("a", 1), ("a", 2), ("ab", 3), ("b", 4), ("c", 5)] {
            subscribers.deliver(&event(key, version, 0), &at(0), ShardSet::ALL);
        }
        let versions = ids.map(|id| {
            Vec::from_iter(subscribers.take(id, &at(5)).0.iter().map(|it| it.row.version))
        });
        assert_eq!(versions, [vec![2], vec![2, 3], vec![3, 4], vec![2, 3, 4, 5]]);
        ids.into_iter().for_each(|id| subscribers.remove(id));
        assert!(!subscribers.any_attached());
    }

    #[test]
    fn a_waiting_subscriber_is_woken_once_for_its_events_and_when_it_is_detached() {
        struct Wakes(AtomicU32);
        impl Wake for Wakes {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let (mut subscribers, wakes) = (Subscribers::default(), Arc::new(Wakes(0.into())));
        let (id, waker) = (subscribers.add(KeyRange::key("a".into()), at(0)), wakes.clone().into());
        let poll = |it: &mut Subscribers| {
            (it.poll_queued(id, &Context::from_waker(&waker)), wakes.0.load(Ordering::Relaxed))
        };
        assert_eq!(poll(&mut subscribers), (Poll::Pending, 0));
        let queued = [("b", 1), ("a", 2), ("a", 3)].map(|(key, version)| {
            subscribers.deliver(&event(key, version, 0), &at(0), ShardSet::ALL)
        });
        assert_eq!((queued, poll(&mut subscribers)), ([0, 1, 1], (Poll::Ready(()), 1)));
        subscribers.take(id, &at(3));
        assert_eq!(poll(&mut subscribers), (Poll::Pending, 1));
        subscribers.detach_from(ShardSet::ALL, &at(3));
        assert_eq!(poll(&mut subscribers), (Poll::Ready(()), 2));
    }

    #[test]
    fn a_skipped_page_detaches_only_its_subscribers_at_the_position_before_it() {
        let mut subscribers = Subscribers::default();
        let ids = ["a", "b"].map(|key| subscribers.add(KeyRange::key(key.into()), at(0)));
        subscribers.detach_matching(&[Arc::into_inner(event("a", 3, 0)).unwrap()], &at(2));
        let states = ids.map(|id| {
            let (_, positions, is_attached) = subscribers.take(id, &at(3));
            (positions, is_attached)
        });
        assert_eq!(states, [(at(2), false), (at(3), true)]);
    }

    #[test]
    fn a_slow_subscriber_is_detached_after_a_whole_version() {
        let mut subscribers = Subscribers::default();
        let id = subscribers.add(KeyRange::default(), at(0));
        for (key, version) in [("a", 1), ("b", 1), ("a", 4), ("a", 5)] {
            subscribers.deliver(&event(key, version, QUEUE_BYTES_MAX), &at(0), ShardSet::ALL);
        }
        let (events, positions, is_attached) = subscribers.take(id, &at(5));
        assert_eq!((events.len(), positions, is_attached), (2, at(3), false));
        assert!(!subscribers.any_attached());
    }
}
