//! The connections of one lane to one address, and their signs of life.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::ClientBuilder;
use tokio::time::{Instant, sleep_until};
use tower::BoxError;
use tower::util::MapFutureLayer;

use super::setup;

/// The kinds of requests that share no connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Application,
    /// Large requests, behind which other requests and pings would wait on a slow link.
    Uploads,
    /// The requests that check whether an address is alive during an upload.
    Probes,
    /// The renewals of leases, which must not wait behind the application's data.
    Renewals,
}

#[derive(Debug)]
pub(super) struct Pool {
    pub(super) http: reqwest::Client,
    /// When the first connection was established. Before that, no request was sent.
    connected_at: Arc<OnceLock<Instant>>,
    /// When a slow response last made progress. Locked for one read or write.
    congested_at: Mutex<Option<Instant>>,
}

impl Pool {
    pub(super) fn new(
        http: ClientBuilder,
        socket: SocketAddr,
        lane: Lane,
    ) -> reqwest::Result<Self> {
        let connected_at = Arc::new(OnceLock::new());
        let first_connection = Arc::clone(&connected_at);
        let layer = MapFutureLayer::new(move |connecting| {
            connect(connecting, socket, lane, Arc::clone(&first_connection))
        });

        let http = http.connector_layer(layer).build()?;
        Ok(Self { http, connected_at, congested_at: Mutex::default() })
    }

    pub(super) fn has_connected(&self) -> bool {
        self.connected_at.get().is_some()
    }

    /// Lets the other requests wait longer, because they may be queued behind a slow one.
    pub(super) fn record_congestion(&self) {
        *self.congested_at.lock() = Some(Instant::now());
    }

    /// Returns the last sign of life, or `start` if there was none after it.
    pub(super) fn silent_since(&self, start: Instant) -> Instant {
        let connected_at = self.connected_at.get().copied();
        let congested_at = *self.congested_at.lock();
        connected_at.max(congested_at).map_or(start, |sign| sign.max(start))
    }

    /// Ends when there has been no sign of life for `silence_max`.
    pub(super) async fn silence(&self, silence_max: Duration) {
        let mut since = Instant::now();
        loop {
            sleep_until(since + silence_max).await;
            let latest = self.silent_since(since);
            if latest == since {
                return;
            }
            since = latest;
        }
    }
}

/// Waits for a new connection of a pool, and records when the first one was established.
async fn connect<T>(
    connecting: impl Future<Output = Result<T, BoxError>>,
    socket: SocketAddr,
    lane: Lane,
    connected_at: Arc<OnceLock<Instant>>,
) -> Result<T, BoxError> {
    let connection = tokio::select! {
        biased;
        result = connecting => result.map_err(|error| setup::describe(socket, &*error)),
        // A probe's handshake shares the link with an upload, so only silence ends it.
        failure = setup::time_out(socket), if lane != Lane::Probes => Err(failure),
    }?;

    connected_at.get_or_init(Instant::now);
    Ok(connection)
}
