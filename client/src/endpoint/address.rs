//! One IP address of an endpoint: its connections, and whether it has failed lately.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::pool::{Lane, Pool};
use crate::attempt::Failed;

/// For this long, an address that did not respond ranks behind those that responded with an error.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// For this long, retries pass over an address that has let a request time out.
const HUNG_FOR: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Address {
    pub(crate) socket: SocketAddr,
    /// Locked for one lookup or update, never across an await.
    state: Mutex<State>,
    /// When the last probe ended, and whether it was answered. Held during a probe.
    last_probe: tokio::sync::Mutex<Option<(Instant, bool)>>,
}

#[derive(Debug, Default)]
struct State {
    rank: Option<Instant>,
    hung_at: Option<Instant>,
    /// For how long cancelled requests have waited since the last response.
    unanswered_for: Duration,
    cancelled_at: Option<Instant>,
    pools: BTreeMap<Lane, Arc<Pool>>,
}

impl Address {
    pub(super) fn new(socket: SocketAddr) -> Self {
        Self { socket, state: Mutex::default(), last_probe: tokio::sync::Mutex::default() }
    }

    /// Calls prefer the lowest rank, which is about the time of the last failure.
    pub(super) fn rank(&self) -> Option<Instant> {
        self.state.lock().rank
    }

    pub(super) fn is_avoided(&self) -> bool {
        self.rank().is_some_and(|rank| rank > Instant::now())
    }

    /// Whether another attempt would probably cost a timeout. A closed port costs none.
    pub(super) fn is_hung(&self) -> bool {
        self.state.lock().hung_at.is_some_and(|at| at.elapsed() < HUNG_FOR)
    }

    pub(super) fn record_timeout(&self) {
        self.state.lock().hung_at = Some(Instant::now());
    }

    /// Returns the lane's pool, and creates it if there is none.
    pub(super) fn pool(
        &self,
        lane: Lane,
        create: impl FnOnce() -> Result<Pool, Failed>,
    ) -> Result<Arc<Pool>, Failed> {
        match self.state.lock().pools.entry(lane) {
            Entry::Occupied(entry) => Ok(Arc::clone(entry.get())),
            Entry::Vacant(entry) => Ok(Arc::clone(entry.insert(Arc::new(create()?)))),
        }
    }

    /// Closes the idle connections of `failed`, unless another request has replaced it already.
    pub(super) fn close_connections(&self, failed: &Arc<Pool>) {
        if failed.has_connected() {
            self.state.lock().pools.retain(|_lane, pool| !Arc::ptr_eq(pool, failed));
        }
    }

    /// Returns the result of `probe`, or that of another caller's probe which ended after `since`.
    pub(super) async fn share_probe(
        &self,
        since: Instant,
        probe: impl Future<Output = bool>,
    ) -> bool {
        let mut last_probe = self.last_probe.lock().await;
        if let Some((ended, was_answered)) = *last_probe
            && ended > since
        {
            return was_answered;
        }

        let is_answered = probe.await;
        *last_probe = Some((Instant::now(), is_answered));
        is_answered
    }

    pub(super) fn record_response(&self) {
        let mut state = self.state.lock();
        state.rank = state.rank.map(|rank| rank.min(Instant::now()));
        state.hung_at = None;
        state.unanswered_for = Duration::ZERO;
    }

    /// Sends new calls to other addresses, after a response that reports a problem.
    pub(crate) fn record_error(&self) {
        let mut state = self.state.lock();
        state.rank = state.rank.max(Some(Instant::now()));
    }

    /// Sends new calls to other addresses and endpoints, after a request got no response.
    pub(crate) fn record_silence(&self) {
        let mut state = self.state.lock();
        state.rank = Some(Instant::now() + AVOIDED_FOR);
        state.unanswered_for = Duration::ZERO;
    }

    /// Returns for how long cancelled requests have waited since the last response. Time in which
    /// several of them waited counts once.
    pub(super) fn record_cancellation(&self, waiting_since: Instant) -> Duration {
        let mut state = self.state.lock();
        let previous = state.cancelled_at.replace(Instant::now());
        let uncounted_since = previous.map_or(waiting_since, |at| at.max(waiting_since));
        state.unanswered_for += uncounted_since.elapsed();
        state.unanswered_for
    }
}
