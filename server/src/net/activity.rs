//! Tracks what a connection is doing, to pick the timeout that applies.
//!
//! hyper's own header timeout also runs between requests, and does not detect a peer that stops
//! reading. This module replaces it with one state machine for both HTTP/1.1 and HTTP/2.
//!
//! The socket reports to [`Activity::received`] and [`Activity::sent`]. A request holds a [`Busy`]
//! until its response is written. Once the response exists, only its own progress counts, because
//! an HTTP/2 peer can keep the connection active and never read one of its streams. Such a stream
//! is reset, and the others continue.
//!
//! An endless response may be quiet, and keeps an old connection open. Its peer must still read
//! what it is sent.
//!
//! A stopping node waits for its own work, but only briefly for a peer that makes no progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::streams::Permits;
use crate::options::{CLOSE_GRACE, PING_INTERVAL, Timeouts};

/// Pings keep a working HTTP/2 connection from being silent for this long, in either direction.
const SILENCE_MAX: Duration = PING_INTERVAL.saturating_add(Duration::from_secs(5));

/// How long a stopping node waits for a peer that neither sends nor reads. It allows for several
/// retransmissions, and is well below the 10 s after which Docker kills the node.
const DRAIN_SILENCE_MAX: Duration = Duration::from_secs(3);

/// What one connection is doing.
#[derive(Debug)]
pub(crate) struct Activity {
    opened: Instant,
    /// Held briefly, and never across an await.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    requests: BTreeMap<u64, OpenRequest>,
    /// The number of requests so far, which is also the id of the latest.
    begun: u64,
    /// No response has been unread since before this time.
    unread_since: Instant,
    last_received: Instant,
    last_sent: Instant,
    /// Whether the socket has refused bytes since then.
    is_blocked: bool,
    /// The number of requests whose responses are endless.
    endless: usize,
    /// When the last endless response ended, or else when the connection was opened.
    endless_ended: Instant,
    /// In HTTP/2, bytes between requests may be any frame, so they start no header timeout.
    http2: bool,
}

#[derive(Debug, Default)]
struct OpenRequest {
    /// When the peer last read a part of the response, if more is ready.
    unread_since: Option<Instant>,
    /// Since when the handler has waited for the next part of the request's body.
    starved_since: Option<Instant>,
    /// Whether the response has begun. A stream may then be at work while its body is quiet.
    has_response: bool,
    /// The task of an HTTP/2 stream. Aborting it drops the response, and resets the stream.
    task: Option<JoinHandle<()>>,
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
    is_endless: bool,
    /// From the connection's limits on streams.
    pub(super) permits: Permits,
}

/// Which kind of timeout has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overdue {
    /// The peer is too slow, so the connection is aborted.
    Slow,
    /// The connection has been idle or open for too long, so it is closed gracefully.
    Old,
    /// A response may have been unread for too long, which [`Activity::reset_unread`] checks.
    Sweep,
}

impl Activity {
    /// Starts tracking a connection that was accepted at `now`.
    pub(crate) fn open(now: Instant) -> Arc<Self> {
        let state = State {
            phase: Phase::Idle(now),
            requests: BTreeMap::new(),
            begun: 0,
            unread_since: now,
            last_received: now,
            last_sent: now,
            is_blocked: false,
            endless: 0,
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
        state.last_received = now;
        match state.phase {
            Phase::Idle(_) if !state.http2 => state.phase = Phase::Head(now),
            Phase::Busy(_) => state.phase = Phase::Busy(now),
            Phase::Idle(_) | Phase::Head(_) => {}
        }
    }

    /// Records that bytes were sent.
    pub(crate) fn sent(&self, now: Instant) {
        let mut state = self.state.lock();
        state.last_sent = now;
        state.is_blocked = false;
        if let Phase::Busy(_) = state.phase {
            state.phase = Phase::Busy(now);
        }
    }

    /// Records that the socket's buffer is full.
    pub(crate) fn blocked(&self) {
        self.state.lock().is_blocked = true;
    }

    /// Records that a request's headers are complete.
    pub(crate) fn begin(self: &Arc<Self>, now: Instant, http2: bool) -> Busy {
        let mut state = self.state.lock();
        state.begun += 1;
        let request = state.begun;
        state.requests.insert(request, OpenRequest::default());
        state.http2 = http2;
        state.phase = Phase::Busy(now);
        Busy { activity: Arc::clone(self), request, is_endless: false, permits: Permits::default() }
    }

    /// Records the task that serves the latest request, unless that has ended already.
    pub(crate) fn set_latest_task(&self, task: JoinHandle<()>) {
        let state = &mut *self.state.lock();
        if let Some(request) = state.requests.get_mut(&state.begun) {
            request.task = Some(task);
        }
    }

    /// Returns when the connection times out if nothing changes, and the kind of that timeout.
    pub(crate) fn deadline(&self, timeouts: &Timeouts) -> (Instant, Overdue) {
        let state = self.state.lock();
        let (due, overdue) = match state.phase {
            Phase::Head(since) => (since + timeouts.header, Overdue::Slow),
            // The end of the last response is still in the buffers of hyper or TLS.
            Phase::Idle(_) if state.is_blocked => (state.last_sent + timeouts.stall, Overdue::Slow),
            Phase::Idle(since) => (since + timeouts.idle, Overdue::Old),
            Phase::Busy(active) => state.stall_deadline(active, timeouts),
        };
        let old = self.opened + timeouts.age;
        if old < due { (old, Overdue::Old) } else { (due, overdue) }
    }

    /// Like [`Self::deadline`], for a connection that began to close gracefully at `since`.
    pub(crate) fn closing_deadline(
        &self,
        since: Instant,
        timeouts: &Timeouts,
    ) -> (Instant, Overdue) {
        let state = self.state.lock();
        match state.phase {
            Phase::Busy(active) if state.endless > 0 => state.stall_deadline(active, timeouts),
            _ => (since.max(state.endless_ended) + CLOSE_GRACE, Overdue::Slow),
        }
    }

    /// Like [`Self::deadline`], for a connection whose listener began to stop at `since`.
    pub(crate) fn draining_deadline(&self, since: Instant, now: Instant) -> (Instant, Overdue) {
        let state = self.state.lock();
        let (Phase::Head(changed) | Phase::Idle(changed) | Phase::Busy(changed)) = state.phase;
        let traffic = state.last_received.max(state.last_sent);

        // While the node works on a request, the peer has nothing to do.
        let waits = state.requests.values().map(|request| request.waiting_since().unwrap_or(now));
        let silent_since = waits.fold(since.max(changed).max(traffic), Instant::max);
        (silent_since + DRAIN_SILENCE_MAX, Overdue::Slow)
    }

    /// Resets the streams whose responses have been unread for too long. Returns false if the
    /// connection must be aborted instead: in HTTP/1.1, or if the peer has stopped altogether.
    pub(crate) fn reset_unread(&self, now: Instant, timeouts: &Timeouts) -> bool {
        let mut state = self.state.lock();
        let is_alive = now < state.last_received.min(state.last_sent) + SILENCE_MAX;
        let mut oldest = now;
        let mut stalled = Vec::new();
        for request in state.requests.values_mut() {
            if request.unread_since.take_if(|since| *since + timeouts.stall <= now).is_some() {
                let Some(task) = request.task.take().filter(|_| is_alive) else { return false };
                stalled.push(task);
            }
            oldest = oldest.min(request.unread_since.unwrap_or(now));
        }
        state.unread_since = oldest;
        // A task that ends takes the lock.
        drop(state);
        stalled.iter().for_each(JoinHandle::abort);
        true
    }
}

impl State {
    /// Returns the deadline of a busy connection, given the time of its last traffic.
    fn stall_deadline(&self, active: Instant, timeouts: &Timeouts) -> (Instant, Overdue) {
        if self.endless < self.requests.len() && active < self.unread_since {
            (active + timeouts.stall, Overdue::Slow)
        } else {
            (self.unread_since + timeouts.stall, Overdue::Sweep)
        }
    }
}

impl OpenRequest {
    /// Returns since when only the peer can advance the request, if that is so.
    fn waiting_since(&self) -> Option<Instant> {
        if self.has_response { self.unread_since } else { self.starved_since }
    }
}

impl Busy {
    /// Records that the response is endless.
    pub(crate) fn set_endless(&mut self) {
        self.is_endless = true;
        self.activity.state.lock().endless += 1;
    }

    /// Records that the response is ready, or that the peer has read a part of it.
    pub(crate) fn progressed(&self, now: Instant) {
        self.set_unread_since(Some(now));
    }

    /// Records that the peer has read all of the response so far. More may follow.
    pub(crate) fn caught_up(&self) {
        self.set_unread_since(None);
    }

    /// Records since when the handler has waited for the request's body, or that it does not.
    pub(super) fn set_starved_since(&self, since: Option<Instant>) {
        if let Some(request) = self.activity.state.lock().requests.get_mut(&self.request) {
            request.starved_since = since;
        }
    }

    /// Returns a function that resets the request's stream, or cancels `connection` in HTTP/1.1.
    pub(super) fn aborter(&self, connection: CancellationToken) -> impl FnOnce() + use<> {
        let activity = Arc::clone(&self.activity);
        let request = self.request;
        move || {
            let mut state = activity.state.lock();
            let task = state.requests.get_mut(&request).and_then(|open| open.task.take());
            if !state.http2 {
                connection.cancel();
            }
            // A task that ends takes the lock.
            drop(state);
            task.iter().for_each(JoinHandle::abort);
        }
    }

    fn set_unread_since(&self, since: Option<Instant>) {
        if let Some(request) = self.activity.state.lock().requests.get_mut(&self.request) {
            request.unread_since = since;
            request.has_response = true;
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut state = self.activity.state.lock();
        state.requests.remove(&self.request);
        if self.is_endless {
            state.endless -= 1;
            state.endless_ended = now;
        }
        state.phase = if state.requests.is_empty() { Phase::Idle(now) } else { Phase::Busy(now) };
    }
}

#[cfg(test)]
mod tests {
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
    async fn a_connection_is_not_idle_while_the_end_of_a_response_is_unsent() {
        let timeouts = Timeouts::default();
        let now = Instant::now();
        let activity = Activity::open(now);
        let request = activity.begin(now, false);
        activity.blocked();
        tokio::time::advance(SECOND).await;
        drop(request);
        assert_eq!(activity.deadline(&timeouts), (now + timeouts.stall, Overdue::Slow));
        activity.sent(now + SECOND);
        assert_eq!(activity.deadline(&timeouts), (now + SECOND + timeouts.idle, Overdue::Old));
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
        assert!(activity.reset_unread(now + timeouts.stall, &timeouts));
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

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_for_the_node_and_for_progress_but_not_for_a_silent_peer() {
        let stop = Instant::now();
        let activity = Activity::open(stop - SECOND);
        let later = stop + 9 * SECOND;
        let silent_since = || activity.draining_deadline(stop, later).0 - DRAIN_SILENCE_MAX;
        assert_eq!(silent_since(), stop);

        let request = activity.begin(stop, true);
        assert_eq!(silent_since(), later);
        request.set_starved_since(Some(stop + SECOND));
        assert_eq!(silent_since(), stop + SECOND);
        activity.received(stop + 2 * SECOND);
        assert_eq!(silent_since(), stop + 2 * SECOND);

        request.progressed(stop + 3 * SECOND);
        assert_eq!(silent_since(), stop + 3 * SECOND);
        activity.sent(stop + 4 * SECOND);
        assert_eq!(silent_since(), stop + 4 * SECOND);
        request.caught_up();
        assert_eq!(silent_since(), later);
    }

    /// Begins a request on a task of its own, whose response is unread from now on.
    fn unread_stream(activity: &Arc<Activity>) {
        let busy = activity.begin(Instant::now(), true);
        busy.progressed(Instant::now());
        activity.set_latest_task(tokio::spawn(async move {
            let _busy = busy;
            std::future::pending().await
        }));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_stream_ends_alone_unless_its_peer_is_silent() {
        let timeouts = Timeouts::default();
        let activity = Activity::open(Instant::now());
        unread_stream(&activity);
        tokio::time::advance(timeouts.stall).await;
        let now = Instant::now();
        unread_stream(&activity);
        activity.sent(now);
        activity.received(now);
        assert_eq!(activity.deadline(&timeouts), (now, Overdue::Sweep));
        assert!(activity.reset_unread(now, &timeouts));
        tokio::time::sleep(timeouts.stall).await;
        assert!(activity.state.lock().requests.keys().eq(&[2]));
        assert!(!activity.reset_unread(Instant::now(), &timeouts));
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_response_may_be_quiet_and_old_but_must_be_read() {
        let timeouts = Timeouts::default();
        let opened = Instant::now();
        let activity = Activity::open(opened);
        let mut watch = activity.begin(opened, false);
        watch.set_endless();
        watch.progressed(opened);
        watch.caught_up();
        tokio::time::advance(100 * SECOND).await;
        let now = Instant::now();
        assert!(activity.reset_unread(now, &timeouts));
        let sweep = (now + timeouts.stall, Overdue::Sweep);
        assert_eq!(activity.deadline(&timeouts), sweep);
        assert_eq!(activity.closing_deadline(opened, &timeouts), sweep);
        watch.progressed(now);
        assert!(!activity.reset_unread(sweep.0, &timeouts));
        drop(watch);
        assert_eq!(activity.closing_deadline(opened, &timeouts).0, now + CLOSE_GRACE);
    }
}
