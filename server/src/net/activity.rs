//! Tracks what a connection is doing, to pick the timeout that applies.
//!
//! hyper's own header timeout also runs between requests, and does not detect a peer that stops
//! reading. This module replaces it with one state machine for both HTTP/1.1 and HTTP/2.
//!
//! The socket reports to [`Activity::received`] and [`Activity::sent`]. A request holds a [`Busy`]
//! until its response is written. Once the response exists, only its own progress counts, because
//! an HTTP/2 peer can keep the connection active and never read one of its streams.
//!
//! An endless response may be quiet, and keeps an old connection open. Its peer must still read
//! what it is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::options::{CLOSE_GRACE, Timeouts};

/// What one connection is doing.
#[derive(Debug)]
pub(crate) struct Activity {
    opened: Instant,
    /// Held for an assignment only, never across an await.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    requests: usize,
    /// The number of requests so far, which is also the id of the latest.
    begun: u64,
    /// For each request with a response: when the peer last read a part of it.
    unread: BTreeMap<u64, Instant>,
    /// The requests whose responses are endless.
    endless: BTreeSet<u64>,
    /// When the last endless response ended, or else when the connection was opened.
    endless_ended: Instant,
    /// In HTTP/2, bytes between requests may be any frame, so they start no header timeout.
    http2: bool,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// A request's headers have been arriving since this time.
    Head(Instant),
    /// No request has been in progress since this time.
    Idle(Instant),
    /// Requests are being served. The last byte was sent or received at this time.
    Busy(Instant),
}

/// A request that is being served. It is dropped once hyper has the whole response.
#[derive(Debug)]
pub(crate) struct Busy {
    activity: Arc<Activity>,
    request: u64,
}

/// Which kind of timeout has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overdue {
    /// The peer is too slow, so the connection is aborted.
    Slow,
    /// The connection has been idle or open for too long, so it is closed gracefully.
    Old,
}

impl Activity {
    /// Starts tracking a connection that was accepted at `now`.
    pub(crate) fn open(now: Instant) -> Arc<Self> {
        let (phase, unread) = (Phase::Idle(now), BTreeMap::new());
        let state = State {
            phase,
            requests: 0,
            begun: 0,
            unread,
            endless: BTreeSet::new(),
            endless_ended: now,
            http2: false,
        };
        Arc::new(Self { opened: now, state: Mutex::new(state) })
    }

    /// Records the end of the handshake. The connection starts idle, because clients connect early.
    pub(crate) fn ready(&self, now: Instant) {
        self.state.lock().phase = Phase::Idle(now);
    }

    /// Records that bytes were received.
    pub(crate) fn received(&self, now: Instant) {
        let mut state = self.state.lock();
        match state.phase {
            Phase::Idle(_) if !state.http2 => state.phase = Phase::Head(now),
            Phase::Busy(_) => state.phase = Phase::Busy(now),
            Phase::Idle(_) | Phase::Head(_) => {}
        }
    }

    /// Records that bytes were sent.
    pub(crate) fn sent(&self, now: Instant) {
        let mut state = self.state.lock();
        if let Phase::Busy(_) = state.phase {
            state.phase = Phase::Busy(now);
        }
    }

    /// Records that a request's headers are complete.
    pub(crate) fn begin(self: &Arc<Self>, now: Instant, http2: bool) -> Busy {
        let mut state = self.state.lock();
        state.requests += 1;
        state.begun += 1;
        state.http2 = http2;
        state.phase = Phase::Busy(now);
        Busy { activity: Arc::clone(self), request: state.begun }
    }

    fn end(&self, request: u64, now: Instant) {
        let mut state = self.state.lock();
        state.requests -= 1;
        state.unread.remove(&request);
        if state.endless.remove(&request) {
            state.endless_ended = now;
        }
        state.phase = if state.requests == 0 { Phase::Idle(now) } else { Phase::Busy(now) };
    }

    /// Returns when the connection times out if nothing changes, and the kind of that timeout.
    pub(crate) fn deadline(&self, timeouts: &Timeouts) -> (Instant, Overdue) {
        let state = self.state.lock();
        let (due, overdue) = match state.phase {
            Phase::Head(since) => (since + timeouts.header, Overdue::Slow),
            Phase::Idle(since) => (since + timeouts.idle, Overdue::Old),
            Phase::Busy(since) => (state.stalled_since(since) + timeouts.stall, Overdue::Slow),
        };
        let old = self.opened + timeouts.age;
        if old < due { (old, Overdue::Old) } else { (due, overdue) }
    }

    /// Returns when to abort a connection that began to close gracefully at `since`.
    pub(crate) fn closing_deadline(&self, since: Instant, timeouts: &Timeouts) -> Instant {
        let state = self.state.lock();
        match state.phase {
            Phase::Busy(active) if !state.endless.is_empty() => {
                state.stalled_since(active) + timeouts.stall
            }
            _ => since.max(state.endless_ended) + CLOSE_GRACE,
        }
    }
}

impl State {
    /// Returns since when the peer has been slow, given the time of the last traffic.
    fn stalled_since(&self, active: Instant) -> Instant {
        let since = if self.endless.len() == self.requests { Instant::now() } else { active };
        // The HTTP/2 stream limit bounds this scan.
        self.unread.values().copied().fold(since, Instant::min)
    }
}

impl Busy {
    /// Records that the response is endless.
    pub(crate) fn set_endless(&self) {
        self.activity.state.lock().endless.insert(self.request);
    }

    /// Records that the response is ready, or that the peer has read a part of it.
    pub(crate) fn progressed(&self, now: Instant) {
        self.activity.state.lock().unread.insert(self.request, now);
    }

    /// Records that the peer has read all of the response so far. More may follow.
    pub(crate) fn caught_up(&self) {
        self.activity.state.lock().unread.remove(&self.request);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.activity.end(self.request, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_trickling_head_is_slow_and_trickling_on_does_not_help() {
        let timeouts = Timeouts::default();
        let first = Instant::now();
        let activity = Activity::open(first - SECOND);
        activity.received(first);
        activity.received(first + SECOND);
        assert_eq!(activity.deadline(&timeouts), (first + timeouts.header, Overdue::Slow));
    }

    #[test]
    fn after_its_handshake_a_connection_may_idle() {
        let timeouts = Timeouts::default();
        let now = Instant::now();
        let activity = Activity::open(now - SECOND);
        activity.received(now - SECOND);
        activity.ready(now);
        assert_eq!(activity.deadline(&timeouts), (now + timeouts.idle, Overdue::Old));
    }

    #[tokio::test(start_paused = true)]
    async fn between_requests_a_connection_may_idle() {
        let timeouts = Timeouts::default();
        let activity = Activity::open(Instant::now());
        drop(activity.begin(Instant::now(), false));
        let idle = Instant::now();
        assert_eq!(activity.deadline(&timeouts), (idle + timeouts.idle, Overdue::Old));
        let head = idle + 20 * SECOND;
        activity.received(head);
        assert_eq!(activity.deadline(&timeouts), (head + timeouts.header, Overdue::Slow));
    }

    #[tokio::test(start_paused = true)]
    async fn frames_between_http2_requests_are_no_head() {
        let timeouts = Timeouts::default();
        let activity = Activity::open(Instant::now());
        drop(activity.begin(Instant::now(), true));
        let idle = Instant::now();
        activity.received(idle + SECOND);
        assert_eq!(activity.deadline(&timeouts), (idle + timeouts.idle, Overdue::Old));
    }

    #[tokio::test(start_paused = true)]
    async fn while_one_of_two_requests_is_served_progress_counts() {
        let timeouts = Timeouts::default();
        let now = Instant::now();
        let activity = Activity::open(now);
        let first = activity.begin(now, true);
        let _second = activity.begin(now, true);
        drop(first);
        activity.sent(now + SECOND);
        let due = now + SECOND + timeouts.stall;
        assert_eq!(activity.deadline(&timeouts), (due, Overdue::Slow));
    }

    #[test]
    fn a_connection_is_overdue_at_its_maximum_age() {
        let timeouts = Timeouts { age: 5 * SECOND, ..Timeouts::default() };
        let now = Instant::now();
        let activity = Activity::open(now);
        assert_eq!(activity.deadline(&timeouts), (now + 5 * SECOND, Overdue::Old));
    }

    #[test]
    fn an_unread_response_stalls_even_on_an_active_connection() {
        let timeouts = Timeouts::default();
        let now = Instant::now();
        let activity = Activity::open(now);
        let stuck = activity.begin(now, true);
        stuck.progressed(now + SECOND);
        let other = activity.begin(now + 2 * SECOND, true);
        other.progressed(now + 3 * SECOND);
        activity.received(now + 4 * SECOND);
        let due = now + SECOND + timeouts.stall;
        assert_eq!(activity.deadline(&timeouts), (due, Overdue::Slow));
        stuck.progressed(now + 5 * SECOND);
        let due = now + 3 * SECOND + timeouts.stall;
        assert_eq!(activity.deadline(&timeouts), (due, Overdue::Slow));
        drop(other);
        let due = now + 5 * SECOND + timeouts.stall;
        assert!(activity.deadline(&timeouts).0 <= due);
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_response_may_be_quiet_and_old_but_must_be_read() {
        let (timeouts, opened) = (Timeouts::default(), Instant::now());
        let activity = Activity::open(opened);
        let watch = activity.begin(opened, true);
        watch.set_endless();
        tokio::time::advance(100 * SECOND).await;
        let now = Instant::now();
        assert_eq!(activity.deadline(&timeouts), (now + timeouts.stall, Overdue::Slow));
        assert_eq!(activity.closing_deadline(opened, &timeouts), now + timeouts.stall);
        watch.progressed(opened);
        assert_eq!(activity.deadline(&timeouts).0, opened + timeouts.stall);
        assert_eq!(activity.closing_deadline(opened, &timeouts), opened + timeouts.stall);
        drop(watch);
        assert_eq!(activity.closing_deadline(opened, &timeouts), now + CLOSE_GRACE);
    }

    #[test]
    fn a_response_without_pending_data_does_not_stall() {
        let timeouts = Timeouts::default();
        let now = Instant::now();
        let activity = Activity::open(now);
        let stream = activity.begin(now, true);
        stream.progressed(now);
        stream.caught_up();
        activity.received(now + 20 * SECOND);
        let due = now + 20 * SECOND + timeouts.stall;
        assert_eq!(activity.deadline(&timeouts), (due, Overdue::Slow));
    }
}
