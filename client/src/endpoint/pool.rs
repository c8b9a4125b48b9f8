//! The connections of one lane to one address, and their signs of life.

use std::error::Error;
use std::iter::successors;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dial::Stage;
use dial::tls::ClientConfig;
use h2::Reason;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::connector::{Connector, Setup};
use crate::attempt::{Failed, broken, root_cause, unreachable};

/// How often a request is sent again at once after a server has refused it unread.
const RESENDS_MAX: u32 = 2;

/// The kinds of requests that share no connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Application,
    /// Large requests and the frames of backups, which take long on a slow link. Other requests
    /// and pings would wait behind them.
    Transfers,
    /// The requests that check whether an address is alive during an upload.
    Probes,
    /// The renewals of leases, which must not wait behind the application's data.
    Renewals,
}

#[derive(Debug)]
pub(super) struct Pool {
    http: Client<Connector, Full<Bytes>>,
    setup: Arc<Setup>,
    /// When a slow response last made progress. Locked for one read or write.
    congested_at: Mutex<Option<Instant>>,
}

impl Pool {
    pub(super) fn new(socket: SocketAddr, lane: Lane, tls: Option<Arc<ClientConfig>>) -> Self {
        let setup: Arc<Setup> = Arc::default();
        let connector = Connector { socket, lane, tls, setup: Arc::clone(&setup) };
        Self { http: lane.http().build(connector), setup, congested_at: Mutex::default() }
    }

    /// Sends a request, and waits for the headers of its response.
    pub(super) async fn send(
        &self,
        request: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Failed> {
        let mut resends = 0;
        loop {
            match self.http.request(request.clone().map(Full::new)).await {
                Ok(response) => return Ok(response),
                Err(error) if error.is_connect() => return Err(unreachable(&root_cause(&error))),
                Err(error) if was_refused(&error) && resends < RESENDS_MAX => resends += 1,
                Err(error) => return Err(broken(&error)),
            }
        }
    }

    pub(super) fn has_connected(&self) -> bool {
        self.setup.connected_at.get().is_some()
    }

    /// Returns how far the latest new connection has got.
    pub(super) fn stage(&self) -> Stage {
        *self.setup.stage.lock()
    }

    /// Lets the other requests wait longer, because they may be queued behind a slow one.
    pub(super) fn record_congestion(&self) {
        *self.congested_at.lock() = Some(Instant::now());
    }

    /// Returns the last sign of life, or `start` if there was none after it.
    pub(super) fn silent_since(&self, start: Instant) -> Instant {
        let connected_at = self.setup.connected_at.get().copied();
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

/// Whether an HTTP/2 server has said that it did not process the request, as when it retires a
/// connection (RFC 9113, section 8.7).
fn was_refused(error: &(dyn Error + 'static)) -> bool {
    let mut causes = successors(Some(error), |&cause| cause.source());
    let Some(error) = causes.find_map(|cause| cause.downcast_ref::<h2::Error>()) else {
        return false;
    };

    let unprocessed = if error.is_go_away() { Reason::NO_ERROR } else { Reason::REFUSED_STREAM };
    error.is_remote() && error.reason() == Some(unprocessed)
}
