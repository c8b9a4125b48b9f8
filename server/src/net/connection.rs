//! Serves one connection, from its TLS handshake until it closes.
//!
//! hyper implements the protocols. This module polls it together with one timer, and ends the
//! connection when its [`Activity`] times out or the listener shuts down.
//!
//! # Limits
//!
//! HTTP/2 allows [`STREAMS_MAX`] concurrent requests. Resets are bounded, so that rapid reset
//! attacks and frame floods end the connection instead of using up memory.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api::wire::is_endless;
use axum::body::Body as BoxedBody;
use certificates::Expiry;
use certificates::handshake::{self, PLAIN_HTTP};
use futures::{FutureExt, TryFutureExt, future};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use runtime::throttle::Throttle;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tower::{BoxError, Service};
use tracing::{debug, info, warn};

use crate::http::proxy::Caller;
use crate::metrics::expiry::Role;
use crate::net::activity::{Activity, Overdue};
use crate::net::body::{PIECE_BYTES, TrackedBody};
use crate::net::cutoff::Cutoff;
use crate::net::plain;
use crate::net::slots::{NoSlot, Slot};
use crate::net::socket::WatchedSocket;
use crate::net::streams::{SharedStreams, StreamLimits};
use crate::net::tls::{TRUSTED, Tls};
use crate::net::upload::Upload;
use crate::options::{
    ERROR_RESET_STREAMS_MAX, HEADER_BYTES_MAX, PING_INTERVAL, PING_TIMEOUT, RESET_STREAMS_MAX,
    STREAMS_MAX,
};
use crate::router::Routes;
use crate::scheduler::Flow;

/// The receive window of an HTTP/2 connection. A stream has 1 MiB, so one whose requests wait does
/// not block the others. h2 also closes a connection with more than one small frame buffered for
/// each 512 bytes of this window, and a client may send one for each of its leases at once.
const WINDOW_BYTES: u32 = 8 << 20;

/// Closes the connection of a vanished client after a minute. HTTP/1.1 has no pings, and nothing is
/// sent on a quiet watch of etcd's API or during the wait for a lock.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);

/// A stalled node closes a connection of this age after its next request, so that the client's load
/// balancer can choose again. The age limits the handshakes while all nodes are stalled.
const STALLED_AGE_MAX: Duration = Duration::from_secs(3);

/// What all connections of one listener share.
#[derive(Debug)]
pub(crate) struct ListenerContext {
    pub(crate) routes: Routes,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) streams: SharedStreams,
    pub(crate) handshakes_log: Throttle,
    pub(crate) slots_log: Throttle,
    /// When cancelled, connections finish their open requests and close.
    pub(crate) drain: CancellationToken,
    /// When cancelled, connections close immediately.
    pub(crate) cut: CancellationToken,
}

/// Whether a connection still takes requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    /// The connection has been closing since this time, because it is idle or old.
    Closing(Instant),
    /// The listener has been stopping since this time.
    Draining(Instant),
}

impl ListenerContext {
    /// Serves one connection until it ends, or `cut` is cancelled.
    pub(crate) async fn serve(
        self: Arc<Self>,
        socket: TcpStream,
        remote: SocketAddr,
        mut slot: Slot,
        cut: CancellationToken,
    ) {
        // Each response is one write, whose last segment would otherwise wait for an ACK. This
        // fails only if the socket is already closed.
        let _gone = socket.set_nodelay(true);
        let _gone = SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE);

        let activity = Activity::open(Instant::now());
        let time = self.routes.state.options.timeouts.handshake;
        let opened = tokio::select! {
            () = self.drain.cancelled(), if self.tls.is_some() => return,
            () = cut.cancelled() => Err(io::ErrorKind::ConnectionAborted.into()),
            opened = timeout(time, self.handshake(socket, remote, Arc::clone(&activity))) => {
                opened.unwrap_or_else(|elapsed| Err(elapsed.into()))
            }
        };

        // The proxy may exceed the limit, and only the handshake shows whether this is the proxy.
        if let Some(reason) = slot.exceeded() {
            if !opened.as_ref().is_ok_and(|(_, caller)| caller.is_proxy) {
                return self.refused(remote, reason);
            }
            self.routes.state.counters.accepted.add();
            slot = slot.for_proxy();
        }

        match opened {
            Ok((stream, caller)) => {
                let serving =
                    Box::pin(self.serve_http(stream, activity, caller, slot, cut.clone()));
                cut.run_until_cancelled(serving).await;
            }
            Err(error) => self.handshake_failed(remote, &error),
        }
    }

    /// Counts a connection that exceeds a limit, and logs that at most once a second.
    pub(crate) fn refused(&self, peer: SocketAddr, reason: NoSlot) {
        let counters = &self.routes.state.counters;
        let (counter, limit) = match reason {
            NoSlot::Full => (&counters.refused_full, "connections_max"),
            NoSlot::PeerFull => (&counters.refused_peer, "connections_per_peer_max"),
        };
        let refused = counter.add();
        if let Some(left_out) = self.slots_log.pass(Instant::now().into_std()) {
            warn!(%peer, limit, refused, left_out, "connection limit reached; closing connection");
        }
    }

    /// Sets up TLS if the listener has it. The stream has one type either way, so that hyper's
    /// server is compiled once.
    async fn handshake(
        &self,
        socket: TcpStream,
        remote: SocketAddr,
        activity: Arc<Activity>,
    ) -> io::Result<(impl AsyncRead + AsyncWrite + Unpin + use<>, Caller)> {
        let Some(tls) = &self.tls else {
            let socket = WatchedSocket { socket, activity };
            return Ok((Either::Left(socket), Caller::new(remote.ip(), None)));
        };
        if plain::is_plain(&socket).await? {
            let _gone = plain::reject(socket).await;
            return Err(io::Error::other(PLAIN_HTTP));
        }

        let config = tls.get();
        let acceptor = TlsAcceptor::from(Arc::clone(&config.server));
        let stream = acceptor.accept(WatchedSocket { socket, activity }).await?;

        let session = stream.get_ref().1;
        let mut caller = Caller::new(remote.ip(), config.identify(session));
        caller.tls = caller.is_proxy.then(|| Arc::clone(tls));
        if caller.is_proxy
            && let Some([leaf, cas @ ..]) = session.peer_certificates()
            && let Ok(expiry) = Expiry::from_chain(leaf, cas)
        {
            self.routes.state.expiries.record(Role::Proxy, expiry);
        }
        Ok((Either::Right(stream), caller))
    }

    fn handshake_failed(&self, remote: SocketAddr, error: &io::Error) {
        self.routes.state.counters.handshakes_failed.add();
        if let Some(left_out) = self.handshakes_log.pass(Instant::now().into_std()) {
            let reason = handshake::reason(error, TRUSTED);
            info!(%remote, reason, left_out, "TLS handshake failed");
        }
    }

    async fn serve_http<I>(
        &self,
        stream: I,
        activity: Arc<Activity>,
        caller: Caller,
        slot: Slot,
        cut: CancellationToken,
    ) where
        I: AsyncRead + AsyncWrite + Unpin + 'static,
    {
        let limits = StreamLimits::new(slot, caller.is_proxy, self.streams.clone());
        let executor =
            StreamExecutor { activity: Arc::clone(&activity), is_proxy: caller.is_proxy };
        // The proxy's own checks take its requests elsewhere.
        let sheds_from = (!caller.is_proxy).then(|| Instant::now() + STALLED_AGE_MAX);
        let shed = Notify::new();
        let router = self.routes.for_connection(caller);
        // Cloning the token itself would take a lock for each request.
        let cut = Arc::new(cut);

        let service = service_fn(|mut request: Request<Incoming>| {
            let http2 = request.version() == Version::HTTP_2;
            let is_endless = is_endless(request.method(), request.uri());
            let now = Instant::now();
            let sheds = sheds_from.is_some_and(|from| now >= from)
                && self.routes.state.service.is_stalled();
            if sheds && http2 {
                shed.notify_one();
            }

            let mut busy = activity.begin(now, http2);
            if is_endless {
                busy.set_endless();
            }
            let Some(permits) = limits.admit(&mut request, is_endless) else {
                return future::err(io::Error::other("too many unread errors")).right_future();
            };
            busy.permits = permits;

            let (request, arrival) = linger::watch(request, busy);
            let cut = Arc::clone(&cut);
            let request =
                request.map(|body| BoxedBody::new(Upload::new(body, Arc::clone(&arrival))));
            let responding = router.clone().call(request).map_ok(move |mut response| {
                arrival.set_connection_header(&mut response);
                if sheds && !http2 {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                let supervision = response.extensions_mut().remove();
                let cutoff = supervision.map(|supervision| Cutoff::new(supervision, cut));
                response.map(|body| TrackedBody::new(body, http2 || !is_endless, arrival, cutoff))
            });
            responding.map_err(io::Error::other).left_future()
        });

        activity.ready(Instant::now());
        let http = http(executor);
        let connection = pin!(http.serve_connection(TokioIo::new(stream), service));
        self.drive(connection, |connection| connection.graceful_shutdown(), &activity, &shed).await;
    }

    /// Polls a connection until it ends. It calls `close` when it should take no more requests.
    async fn drive<C: Future<Output = Result<(), BoxError>>>(
        &self,
        mut connection: Pin<&mut C>,
        close: impl Fn(Pin<&mut C>),
        activity: &Activity,
        shed: &Notify,
    ) {
        let timeouts = &self.routes.state.options.timeouts;
        let counters = &self.routes.state.counters;
        let mut stage = Stage::Open;
        loop {
            let is_draining = matches!(stage, Stage::Draining(_));
            let cuts = if is_draining { &counters.cut_drain } else { &counters.cut_slow };
            let deadline = || match stage {
                Stage::Open => activity.deadline(timeouts),
                Stage::Closing(since) => activity.closing_deadline(since, timeouts),
                Stage::Draining(since) => activity.draining_deadline(since, Instant::now()),
            };
            let mut timer = pin!(sleep_until(deadline().0));
            stage = tokio::select! {
                biased;
                () = self.drain.cancelled(), if !is_draining => Stage::Draining(Instant::now()),
                // Polled before the timer, because its progress moves the deadline.
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        debug!(?error, "connection ended with an error");
                    }
                    return;
                }
                () = shed.notified(), if stage == Stage::Open => Stage::Closing(Instant::now()),
                due = poll_fn(|cx| poll_overdue(timer.as_mut(), deadline, cx)) => match due {
                    Overdue::Old => Stage::Closing(Instant::now()),
                    Overdue::Sweep if activity.reset_unread(Instant::now(), timeouts) => continue,
                    Overdue::Sweep | Overdue::Slow => {
                        cuts.add();
                        return;
                    }
                },
            };
            close(connection.as_mut());
        }
    }
}

/// Ready when the deadline has passed. The deadline moves with every request, so the timer is
/// reset only if it must fire earlier, or has fired too early.
fn poll_overdue(
    mut timer: Pin<&mut Sleep>,
    deadline: impl Fn() -> (Instant, Overdue),
    cx: &mut Context<'_>,
) -> Poll<Overdue> {
    loop {
        let (deadline, overdue) = deadline();
        if deadline < timer.deadline() {
            timer.as_mut().reset(deadline);
        }
        ready!(timer.as_mut().poll(cx));
        if deadline <= Instant::now() {
            return Poll::Ready(overdue);
        }
        timer.as_mut().reset(deadline);
    }
}

fn http(executor: StreamExecutor) -> auto::Builder<StreamExecutor> {
    let mut http = auto::Builder::new(executor);
    http.http1()
        .timer(TokioTimer::new())
        // `Activity` enforces this timeout, and can tell an idle connection from a slow one.
        .header_read_timeout(None)
        .max_buf_size(HEADER_BYTES_MAX)
        .half_close(false);
    http.http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_send_buf_size(PIECE_BYTES)
        .max_header_list_size(u32::try_from(HEADER_BYTES_MAX).unwrap_or(u32::MAX))
        .max_pending_accept_reset_streams(RESET_STREAMS_MAX)
        .max_local_error_reset_streams(ERROR_RESET_STREAMS_MAX)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    http
}

/// Spawns the task of each HTTP/2 stream, so that [`Activity`] can end it.
#[derive(Clone)]
struct StreamExecutor {
    activity: Arc<Activity>,
    /// The streams of the proxy belong to different clients.
    is_proxy: bool,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamExecutor {
    /// hyper calls this right after it has passed the stream's request to the service.
    fn execute(&self, stream: F) {
        let flow = if self.is_proxy { Flow::current().sibling() } else { Flow::current() };
        self.activity.set_latest_task(tokio::spawn(flow.schedule(stream)));
    }
}
