//! Merges the lanes of one watcher into messages.
//!
//! With thousands of watchers, a message costs mostly cache misses. So a watcher is polled by hand,
//! keeps its state in few allocations, and starts no future or timer for a message.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, Sleep, sleep};

use api::limits::WATCH_STALL_TIMEOUT;
use api::service::{ProgressTarget, RequestError, WatchMessage, WatchStream};
use api::watch::{Event, Positions};
use api::{GroupId, ShardSet, Unavailable};
use node::Node;
use state::meta::ShardOwner;

use super::Subject;
use super::cursor::CursorFormat;
use super::lane::Lane;

/// Subscribed lanes report their positions at least this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How often they do so while the consumer waits for a position that the feed has not reached.
const TARGET_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A watcher that has not been polled for this long was paused, with its consumer or its node.
const PAUSE_MIN: Duration = REPORT_INTERVAL.saturating_mul(2);

/// How long an ordered watch outlasts failed reads while its group has a leader. They fail on every
/// node while a very large entry is applied.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

struct Watcher {
    subject: Subject,
    format: CursorFormat,
    /// What has been returned to the client.
    positions: Positions,
    /// The lowest position in the last message.
    reported: u64,
    /// Whether a message is due once all lanes have reached the present.
    announces_present: bool,
    /// Whether the positions have advanced since the last message.
    has_advanced: bool,
    /// The position that the consumer is waiting for, or 0, and its future values.
    target: u64,
    targets: Option<BoxStream<'static, u64>>,
    /// The shard map that the lanes were made for.
    owners: Arc<Vec<ShardOwner>>,
    lanes: Vec<Lane>,
    /// The lane that was polled last. They take turns, so that a busy one starves no other.
    turn: usize,
    stalled: ShardSet,
    polled_at: Instant,
    /// When the last pause ended. Only the time since then shows that a group has no leader.
    resumed_at: Instant,
    progress_interval: Duration,
    progress_due: Instant,
    report_due: Pin<Box<Sleep>>,
}

/// Returns the messages that follow `positions`. A watch that `is_resumed` from a cursor says when
/// it has caught up, unless its consumer asks for `progress` itself.
pub(super) fn messages(
    subject: Subject,
    format: CursorFormat,
    (positions, is_resumed): (Positions, bool),
    progress: Option<ProgressTarget>,
    progress_interval: Duration,
) -> WatchStream {
    let mut open = Some(Watcher {
        subject,
        format,
        positions,
        reported: 0,
        announces_present: is_resumed && progress.is_none(),
        has_advanced: false,
        target: 0,
        targets: progress.map(targets),
        owners: Arc::default(),
        lanes: Vec::new(),
        turn: 0,
        stalled: ShardSet::default(),
        polled_at: Instant::now(),
        resumed_at: Instant::now(),
        progress_interval,
        progress_due: Instant::now(),
        report_due: Box::pin(sleep(REPORT_INTERVAL.min(progress_interval))),
    });

    let messages = stream::poll_fn(move |cx| {
        let Some(watcher) = &mut open else { return Poll::Ready(None) };
        let message = ready!(watcher.poll_message(cx));
        open.take_if(|_| message.is_err());
        Poll::Ready(Some(message))
    });
    messages.boxed()
}

/// Streams the target's current value, and each later one.
fn targets(ProgressTarget(mut target): ProgressTarget) -> BoxStream<'static, u64> {
    target.mark_changed();
    let targets = stream::unfold(target, |mut target| async move {
        target.changed().await.ok()?;
        let position = *target.borrow_and_update();
        Some((position, target))
    });
    targets.fuse().boxed()
}

impl Watcher {
    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<WatchMessage, RequestError>> {
        loop {
            self.follow_map()?;
            let now = Instant::now();
            if now >= self.polled_at + PAUSE_MIN {
                self.resumed_at = now;
            }
            self.polled_at = now;
            if now >= self.progress_due {
                return Poll::Ready(Ok(self.message(Vec::new(), now)));
            }
            if self.poll_target(cx).is_ready() || self.report_due.poll_unpin(cx).is_ready() {
                self.lanes.iter_mut().for_each(|lane| lane.must_report = true);
                self.schedule_report(now);
                continue;
            }
            let before = self.announces_present.then(|| self.positions.clone());
            let events = ready!(self.poll_lanes(cx, now))?;
            self.has_advanced |= before.is_some_and(|before| before != self.positions);

            let is_reached = self.reported < self.target && !self.is_behind_target();
            if self.has_just_caught_up() || !events.is_empty() || is_reached {
                return Poll::Ready(Ok(self.message(events, now)));
            }
        }
    }

    /// Ready when the consumer has changed its target.
    fn poll_target(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match self.targets.as_mut().map(|targets| targets.poll_next_unpin(cx)) {
            Some(Poll::Ready(Some(target))) => {
                self.target = target;
                Poll::Ready(())
            }
            _ => Poll::Pending,
        }
    }

    /// Whether the watch has reached the present for the first time, and no message has said so.
    fn has_just_caught_up(&mut self) -> bool {
        let has_arrived = self.announces_present && self.lanes.iter().all(Lane::is_subscribed);
        self.announces_present &= !has_arrived;
        has_arrived && self.has_advanced
    }

    fn is_behind_target(&self) -> bool {
        self.positions.lowest().unwrap_or(0) < self.target
    }

    fn schedule_report(&mut self, now: Instant) {
        let interval = if self.is_behind_target() { TARGET_POLL_INTERVAL } else { REPORT_INTERVAL };
        // Periodic progress must have a recent position.
        let interval = interval.min(self.progress_interval / 2);
        self.report_due.as_mut().reset(self.progress_due.min(now + interval));
    }

    /// Returns the events of the next lane that has advanced.
    fn poll_lanes(
        &mut self,
        cx: &mut Context<'_>,
        now: Instant,
    ) -> Poll<Result<Vec<Arc<Event>>, RequestError>> {
        let count = self.lanes.len();
        for _ in 0..count {
            self.turn = (self.turn + 1) % count;
            let lane = self.lanes.get_mut(self.turn).expect("the turn is below the count");
            let Poll::Ready(events) =
                lane.poll_advance(cx, &mut self.subject, &mut self.positions)?
            else {
                continue;
            };

            let unconfirmed_for = lane.unconfirmed_for(now);
            if events.is_empty() && is_rejected(&self.subject.node, lane.gid) {
                return Poll::Ready(Err(Unavailable::NoLeader { group: lane.gid }.into()));
            }

            let is_only_busy = || {
                self.format.is_ordered()
                    && unconfirmed_for < BUSY_TIMEOUT
                    && has_leader(&self.subject.node, lane.gid)
            };
            let is_unconfirmed = unconfirmed_for >= WATCH_STALL_TIMEOUT && !is_only_busy();
            if is_unconfirmed && now >= self.resumed_at + WATCH_STALL_TIMEOUT {
                if self.format.is_ordered() && events.is_empty() {
                    // The client can do better at another node.
                    return Poll::Ready(Err(Unavailable::NoLeader { group: lane.gid }.into()));
                }
                self.stalled = self.stalled | lane.shards;
            } else if !is_unconfirmed && !self.stalled.is_empty() {
                self.stalled = self.stalled - lane.shards;
            }
            return Poll::Ready(Ok(events));
        }
        Poll::Pending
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

        // A hashed watch opens without the check of its cursor if a group is slow.
        let is_confirmed =
            self.lanes.is_empty() && self.subject.has_started && self.format.is_ordered();
        let owners = meta.owners_of(shards).into_iter();
        self.lanes = owners.map(|(gid, shards)| Lane::new(gid, shards, is_confirmed)).collect();
        Ok(())
    }

    fn message(&mut self, events: Vec<Arc<Event>>, now: Instant) -> WatchMessage {
        self.progress_due = now + self.progress_interval;
        self.reported = self.positions.lowest().unwrap_or(0);
        self.has_advanced = false;
        // A single lane has just reported, so the timer need not wake a busy watcher.
        if self.lanes.len() == 1 && !events.is_empty() {
            self.schedule_report(now);
        }
        WatchMessage { cursor: self.format.write(&self.positions), events, stalled: self.stalled }
    }
}

fn has_leader(node: &Node, gid: GroupId) -> bool {
    node.cluster().is_ok_and(|cluster| cluster.live_leader(gid).is_some())
}

/// Whether this node is at fault for not serving the group, so that any other can do better.
fn is_rejected(node: &Node, gid: GroupId) -> bool {
    node.member.get().is_some_and(|cluster| cluster.view().standing.rejects(gid))
}
