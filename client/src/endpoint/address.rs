//! One IP address of an endpoint: its connections, and whether it has failed lately.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// For this long, an address that did not respond ranks behind those that responded with an error.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The kinds of requests that share no connections.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lane {
    Application,
    /// The renewals of leases, which must not wait behind the application's data.
    Renewals,
}

#[derive(Debug)]
pub(crate) struct Address {
    pub(crate) socket: SocketAddr,
    /// Locked for one lookup or update, never across an await.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    rank: Option<Instant>,
    /// The start of the first request that was cancelled since the last response.
    unanswered_since: Option<Instant>,
    application: Pool,
    renewals: Pool,
}

/// The connections of one lane.
#[derive(Debug, Default)]
struct Pool {
    http: Option<Arc<reqwest::Client>>,
    has_responded: bool,
    /// When data last arrived in a slow response.
    congested_at: Option<Instant>,
}

impl State {
    fn pool(&mut self, lane: Lane) -> &mut Pool {
        match lane {
            Lane::Application => &mut self.application,
            Lane::Renewals => &mut self.renewals,
        }
    }
}

impl Address {
    pub(super) fn new(socket: SocketAddr) -> Self {
        Self { socket, state: Mutex::default() }
    }

    /// Calls prefer the lowest rank, which is about the time of the last failure.
    pub(super) fn rank(&self) -> Option<Instant> {
        self.state.lock().rank
    }

    pub(super) fn is_avoided(&self) -> bool {
        self.rank().is_some_and(|rank| rank > Instant::now())
    }

    /// Returns the lane's HTTP client, and creates it if there is none.
    pub(super) fn http(
        &self,
        lane: Lane,
        create: impl FnOnce() -> reqwest::Result<reqwest::Client>,
    ) -> reqwest::Result<Arc<reqwest::Client>> {
        let mut state = self.state.lock();
        let pool = state.pool(lane);
        match &pool.http {
            Some(http) => Ok(Arc::clone(http)),
            None => Ok(Arc::clone(pool.http.insert(Arc::new(create()?)))),
        }
    }

    /// Closes the idle connections of `http`, unless another request has replaced it already.
    pub(super) fn close_connections(&self, lane: Lane, http: &Arc<reqwest::Client>) {
        let mut state = self.state.lock();
        let pool = state.pool(lane);
        let is_current = pool.http.as_ref().is_some_and(|current| Arc::ptr_eq(current, http));
        // A short attempt may be over once a distant node has connected, and the next needs that.
        if is_current && pool.has_responded {
            *pool = Pool::default();
        }
    }

    pub(super) fn record_response(&self, lane: Lane) {
        let mut state = self.state.lock();
        state.rank = state.rank.map(|rank| rank.min(Instant::now()));
        state.unanswered_since = None;
        state.pool(lane).has_responded = true;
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
        state.unanswered_since = None;
    }

    /// Returns how long the address has been silent, by all cancellations since its last response.
    pub(super) fn record_cancellation(&self, sent: Instant) -> Duration {
        self.state.lock().unanswered_since.get_or_insert(sent).elapsed()
    }

    pub(super) fn record_congestion(&self, lane: Lane) {
        self.state.lock().pool(lane).congested_at = Some(Instant::now());
    }

    pub(super) fn congested_at(&self, lane: Lane) -> Option<Instant> {
        self.state.lock().pool(lane).congested_at
    }
}
