//! The persistent connection to one node, and its health checks.
//!
//! One HTTP/2 connection carries all requests to a node, and most of them share one stream. It
//! is opened in advance, so that failing over from a dead node needs no handshake.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api::timeline::{NewestTimeline, Timeline};
use api::wire::headers::{CLUSTER, STALLED, TIME};
use certificates::{Reloading, handshake};
use dial::Host;
use futures::TryFutureExt;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use runtime::budget::MemoryBudget;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tracing::{info, warn};

use crate::Body;
use crate::avoidance::Avoidance;
use crate::request::PendingRequest;
use crate::response::{self, HttpResponse};
use crate::stream::Stream;

/// The timeout for a lookup, and for a connection to one address, including its handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The pause between two attempts to connect.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Interval and timeout of HTTP/2 pings. They detect a frozen or unreachable node.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval and timeout of `/readyz` checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// A check shares its connection with the requests. If it takes this long, so do they.
pub(crate) const DELAYED: Duration = Duration::from_millis(500);

/// How often a waiting request looks at its node's health. A stalled node would hold it for the
/// whole request timeout, which is longer than many leases last.
const ABANDON_INTERVAL: Duration = Duration::from_millis(100);

/// HTTP/2 flow control windows, per stream and per connection.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const WINDOW_BYTES: u32 = 16 << 20;

/// A node that the operator has listed for the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's name, which its certificate must contain.
    pub name: String,
    /// The node's client address, as `host:port`. The host is resolved for each connection.
    pub address: String,
}

/// The gateway's link to one node. It outlives its connections.
#[derive(Debug)]
pub(crate) struct NodeLink {
    pub(crate) node: Node,
    tls: Arc<Reloading<ClientConfig>>,
    /// The memory budget for responses.
    budget: MemoryBudget,
    /// The current connection, if there is one. Locked only to clone or replace it.
    session: Mutex<Option<Arc<Session>>>,
    /// The result of the last check. Locked only to copy or replace it.
    health: Mutex<Health>,
    /// The cluster's time in the last check, and when it arrived. Locked likewise.
    time: Mutex<Option<(u64, Instant)>>,
    /// The node's timeline in its last response to a check. Locked likewise.
    timeline: Mutex<Option<Timeline>>,
    /// The newest timeline of all nodes.
    newest: Arc<NewestTimeline>,
    /// Locked only to read it, or to begin a period.
    avoidance: Mutex<Avoidance>,
}

/// How well a connected node serves, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Serving,
    /// It is cut off or at fault, but serves stale reads.
    Stalled,
    /// It is starting, stopping or failing, or its check has timed out.
    NotReady,
    /// A restore has replaced its cluster, so it only explains why it rejects a request.
    Replaced,
}

/// The result of one health check.
struct Checked {
    health: Health,
    /// The cluster's time, if the node is ready.
    time_ms: Option<u64>,
    timeline: Option<Timeline>,
}

const UNANSWERED: Checked = Checked { health: Health::NotReady, time_ms: None, timeline: None };

/// A connection, and the stream on it that requests share.
#[derive(Debug)]
struct Session {
    connection: SendRequest<Body>,
    stream: Stream,
}

/// The result of sending a request to one node.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// The node responded.
    Response(HttpResponse),
    /// The node responded, but the response does not fit the memory budget.
    TooLong { succeeded: bool },
    /// No part of the request was sent.
    Unsent,
    /// The connection broke, or the node stalled, before the response arrived.
    Lost,
    /// The node did not respond in time.
    TimedOut,
}

impl NodeLink {
    pub(crate) fn to(
        node: Node,
        tls: Arc<Reloading<ClientConfig>>,
        budget: MemoryBudget,
        newest: Arc<NewestTimeline>,
    ) -> Self {
        Self {
            node,
            tls,
            budget,
            session: Mutex::default(),
            health: Mutex::new(Health::NotReady),
            time: Mutex::default(),
            timeline: Mutex::default(),
            newest,
            avoidance: Mutex::default(),
        }
    }

    /// Returns the node's health, if it is connected.
    pub(crate) fn health(&self) -> Option<Health> {
        let is_open = self.session.lock().is_some();
        is_open.then(|| if self.is_replaced() { Health::Replaced } else { *self.health.lock() })
    }

    fn is_replaced(&self) -> bool {
        self.newest.replaces(*self.timeline.lock())
    }

    /// Returns the cluster's time according to this node, if it is ready.
    pub(crate) fn time_ms(&self) -> Option<u64> {
        let (time_ms, at) = (*self.time.lock())?;
        time_ms.checked_add(at.elapsed().as_millis().try_into().ok()?)
    }

    /// Whether the node has recently failed or delayed requests.
    pub(crate) fn is_avoided(&self) -> bool {
        self.avoidance.lock().is_active()
    }

    /// Prefers other nodes for a while, whatever this one's checks say.
    pub(crate) fn avoid(&self, reason: &str) {
        let begun = self.avoidance.lock().begin();
        if let Some(period) = begun {
            info!(node = self.node.name, reason, ?period, "avoiding a node");
        }
    }

    /// Avoids the node until its next check, because a response has shown that it is stalled.
    fn mark_stalled(&self) {
        let mut health = self.health.lock();
        *health = Health::Stalled.max(*health);
    }

    /// Sends the request to the node, and waits for the response. If the node stalls while
    /// `another_serves`, a request that can be sent again counts as lost.
    pub(crate) async fn send(
        &self,
        pending: &mut PendingRequest,
        another_serves: impl Fn() -> bool,
    ) -> Attempt {
        let session = self.session.lock().clone();
        let Some(session) = session else { return Attempt::Unsent };

        let attempt_timeout = pending.attempt_timeout();
        let can_resend = pending.is_buffered();
        let is_abandoned =
            || can_resend && self.health() == Some(Health::Stalled) && another_serves();
        let exchange = async {
            match pending.stream_message() {
                Some(request) => session.stream.send(request).await,
                // Boxed, so that this rare path does not enlarge every request's future.
                None => Box::pin(self.send_alone(session.connection.clone(), pending)).await,
            }
        };
        let attempt = wait(pin!(exchange), attempt_timeout, is_abandoned).await;

        if let Attempt::Response(response) = &attempt
            && response.headers().contains_key(STALLED)
        {
            self.mark_stalled();
        }
        attempt
    }

    /// Sends the request on its own stream, from its own task. Otherwise every client that
    /// hangs up would reset a stream, and many resets end the connection that all clients share.
    async fn send_alone(
        &self,
        mut connection: SendRequest<Body>,
        pending: &mut PendingRequest,
    ) -> Attempt {
        let Some(request) = pending.request() else { return Attempt::Unsent };
        let budget = self.budget.clone();
        let sent = tokio::spawn(async move {
            match connection.try_send_request(request).await {
                Ok(response) => response::read(response, &budget).await.map_err(|_lost| None),
                Err(mut error) => Err(error.take_message()),
            }
        });

        match sent.await {
            Ok(Ok(attempt)) => attempt,
            Ok(Err(Some(request))) => {
                pending.take_back(request);
                Attempt::Unsent
            }
            Ok(Err(None)) | Err(_) => Attempt::Lost,
        }
    }

    /// Keeps the node connected, and reconnects as needed, until the future is dropped.
    pub(crate) async fn maintain(self: Arc<Self>) {
        let host = Host::new(&self.node.address);
        let mut last_reason = String::new();
        loop {
            match self.connect(&host).await {
                Ok((session, ended)) => {
                    info!(node = self.node.name, "connected to a node");
                    last_reason.clear();
                    self.monitor(Arc::new(session), ended).await;
                    info!(node = self.node.name, "disconnected from a node");
                }
                Err(error) => {
                    let reason = error.to_string();
                    if last_reason != reason {
                        let Node { name, address } = &self.node;
                        warn!(node = name, address, reason, "cannot connect to a node");
                        last_reason = reason;
                    }
                }
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Connects to the node. The returned task ends when the connection does.
    async fn connect(&self, host: &Host) -> io::Result<(Session, JoinHandle<()>)> {
        if let Err(error) = self.tls.reload_if_changed() {
            warn!(%error, "cannot load the new certificates; keeping the old ones");
        }

        let name = ServerName::try_from(self.node.name.clone()).map_err(io::Error::other)?;
        let open = |tcp| {
            let explain = |error: io::Error| io::Error::other(handshake::reason(&error, "--ca"));
            self.handshake(name.clone(), tcp).map_err(explain)
        };
        host.connect(CONNECT_TIMEOUT, open).await
    }

    /// Performs the handshakes of TLS and HTTP/2, and opens the shared stream.
    async fn handshake(
        &self,
        name: ServerName<'static>,
        tcp: TcpStream,
    ) -> io::Result<(Session, JoinHandle<()>)> {
        let stream = TlsConnector::from(self.tls.get()).connect(name, tcp).await?;

        let mut http = http2::Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true);
        let handshake = http.handshake(TokioIo::new(stream)).await;
        let (connection, driver) = handshake.map_err(io::Error::other)?;
        let ended = tokio::spawn(async {
            let _ended = driver.await;
        });

        let stream = Stream::open(connection.clone(), self.budget.clone()).await;
        let stream = stream.map_err(|status| io::Error::other(status.message()))?;
        Ok((Session { connection, stream }, ended))
    }

    /// Polls readiness until the connection ends, and lets requests use it after the first check.
    /// This also returns once the node has ended the shared stream. Requests in flight still
    /// complete.
    async fn monitor(&self, session: Arc<Session>, ended: JoinHandle<()>) {
        let checks = async {
            while !session.stream.has_ended() {
                let Checked { health, time_ms, timeline } = self.timed_check(&session).await;
                if let Some(timeline) = timeline {
                    self.newest.learn(timeline);
                    *self.timeline.lock() = Some(timeline);
                }
                *self.health.lock() = health;
                *self.time.lock() = time_ms.map(|time_ms| (time_ms, Instant::now()));
                self.session.lock().get_or_insert_with(|| Arc::clone(&session));
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = ended => {}
            () = checks => {}
        }
        *self.session.lock() = None;
        *self.time.lock() = None;
        *self.timeline.lock() = None;
    }

    /// Checks the node, and avoids it as soon as that takes long.
    async fn timed_check(&self, session: &Session) -> Checked {
        let mut checking = pin!(check(session.connection.clone()));
        if let Ok(checked) = timeout(DELAYED, &mut checking).await {
            return checked;
        }

        self.avoid("it responds slowly");
        let checked = timeout(CHECK_TIMEOUT.saturating_sub(DELAYED), checking).await;
        checked.unwrap_or(UNANSWERED)
    }
}

/// Waits for an exchange until it ends, times out or is abandoned.
async fn wait(
    mut exchange: impl Future<Output = Attempt> + Unpin,
    attempt_timeout: Duration,
    is_abandoned: impl Fn() -> bool,
) -> Attempt {
    let deadline = Instant::now() + attempt_timeout;
    loop {
        match timeout(ABANDON_INTERVAL, &mut exchange).await {
            Ok(attempt) => return attempt,
            Err(_) if is_abandoned() => return Attempt::Lost,
            Err(_) if Instant::now() >= deadline => return Attempt::TimedOut,
            Err(_) => {}
        }
    }
}

async fn check(mut connection: SendRequest<Body>) -> Checked {
    let request = Request::get("https://node/readyz?serving").body(Body::empty());
    let response = connection.send_request(request.expect("a constant request is valid")).await;
    let Ok(response) = response else { return UNANSWERED };

    let headers = response.headers();
    let timeline = headers.get(CLUSTER).and_then(Timeline::from_header);
    if response.status() != StatusCode::OK {
        return Checked { timeline, ..UNANSWERED };
    }

    let health = if headers.contains_key(STALLED) { Health::Stalled } else { Health::Serving };
    let time_ms = headers.get(TIME).and_then(|time| time.to_str().ok()?.parse().ok());
    Checked { health, time_ms, timeline }
}
