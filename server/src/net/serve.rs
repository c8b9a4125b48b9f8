//! Accepts connections within their limits, and drains them at shutdown.
//!
//! [`Server::run`] owns a listener until shutdown. One server may run several listeners, such as
//! one with TLS and one without, which then share its limits.
//!
//! # Limits
//!
//! Up to [`Options::connections_max`] connections are open, and up to
//! [`Options::connections_per_peer_max`] from one peer. A further connection is closed and
//! counted, unless it gets a spare slot.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use api::service::Service;
use futures::future::BoxFuture;
use runtime::throttle::Throttle;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info};

use crate::admin::reports;
use crate::command::VERBS;
use crate::http::context::Listener;
use crate::metrics::counters::Counters;
use crate::metrics::expiry::Expiries;
use crate::net::connection::ListenerContext;
use crate::net::slots::{ConnectionSlots, Slot};
use crate::net::streams::SharedStreams;
use crate::net::tls::Tls;
use crate::options::{BadOption, Options};
use crate::router::Routes;
use crate::scheduler::Scheduler;
use crate::state::ServerState;

/// The first pause after an accept error. Each further error doubles it.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// The longest pause. File descriptors become free again as connections end.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How long to wait for aborted connections to end.
const CUT_TIME: Duration = Duration::from_secs(1);

/// The client API server of one node.
#[derive(Debug)]
pub struct Server {
    state: Arc<ServerState>,
    slots: Arc<ConnectionSlots>,
    streams: SharedStreams,
    scheduler: Arc<Scheduler>,
    accept_log: Throttle,
}

/// How a listener ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drained {
    /// Connections that were aborted because draining took too long.
    pub cut: usize,
    /// Writes that were still running when the drain time expired.
    pub abandoned: usize,
}

impl Server {
    /// Creates a server for `service`, or fails if an option is invalid.
    pub fn new(service: Arc<impl Service>, options: Options) -> Result<Self, BadOption> {
        options.validate()?;
        let streams = SharedStreams::new(&options);
        let slots = ConnectionSlots::new(&options);
        let command_ops = VERBS.iter().map(|verb| verb.op).collect();
        let state = Arc::new(ServerState::new(Arc::new(service), options, command_ops));
        state.service.set_reporter(reports::reporter(&state));
        Ok(Self {
            state,
            slots,
            streams,
            scheduler: Arc::default(),
            accept_log: Throttle::default(),
        })
    }

    /// Returns the counters of connections and calls.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.state.counters)
    }

    /// Returns the registry in which the code that loads certificates records their expiry.
    pub fn expiries(&self) -> Arc<Expiries> {
        Arc::clone(&self.state.expiries)
    }

    /// Returns where to publish the edits of the configuration file, for the status.
    pub fn config_edits(&self) -> tokio::sync::watch::Sender<api::status::ConfigEdits> {
        self.state.config_edits.clone()
    }

    /// Serves `listener` until `shutdown`, and then drains it: reports "not ready" for
    /// [`Options::drain_notice`], stops accepting, lets requests finish for at most
    /// [`Options::drain_time`], and aborts the rest. A silent peer is cut off sooner. Dropping the
    /// future aborts all connections.
    pub async fn run(
        &self,
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        shutdown: CancellationToken,
    ) -> Drained {
        self.start(listener, tls, None, shutdown).await
    }

    /// Like [`Self::run`], for a listener that serves only the probes and etcd's API, with
    /// `collection` as its store.
    pub async fn run_etcd(
        &self,
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        collection: String,
        shutdown: CancellationToken,
    ) -> Drained {
        self.start(listener, tls, Some(collection), shutdown).await
    }

    /// Boxes the listener's future, so that it is compiled in this crate and not in each caller.
    fn start(
        &self,
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        etcd_store: Option<String>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, Drained> {
        Box::pin(self.serve(listener, tls, etcd_store, shutdown))
    }

    async fn serve(
        &self,
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        etcd_store: Option<String>,
        shutdown: CancellationToken,
    ) -> Drained {
        let port = listener.local_addr().map_or(0, |address| address.port());
        self.state.etcd_ports.lock().extend(etcd_store.clone().map(|store| (port, store)));
        let is_etcd = etcd_store.is_some();
        let is_exposed =
            listener.local_addr().is_ok_and(|address| !address.ip().to_canonical().is_loopback());
        if is_etcd && is_exposed && tls.is_none() {
            self.state.plaintext.record_port(port);
        }

        let routes = Routes::new(
            &self.state,
            Listener { port, is_tls: tls.is_some(), is_exposed, etcd_store },
        );
        let context = Arc::new(ListenerContext {
            routes,
            tls,
            streams: self.streams.clone(),
            handshakes_log: Throttle::default(),
            slots_log: Throttle::default(),
            drain: CancellationToken::new(),
            cut: CancellationToken::new(),
        });
        self.state.is_exposed.fetch_or(is_exposed, Ordering::Relaxed);

        let _cut_when_dropped = context.cut.clone().drop_guard();
        let connections = TaskTracker::new();
        let stop = async {
            shutdown.cancelled().await;
            self.state.draining.cancel();
            sleep(self.state.options.drain_notice).await;
        };
        tokio::select! {
            () = stop => {}
            () = self.state.activity.settings.expire_overrides(), if !is_etcd => {}
            () = self.state.log_auth_warnings(), if !is_etcd => {}
            () = self.state.revocations.run(&*self.state.service), if !is_etcd => {}
            () = self.accept(&listener, &context, &connections) => {}
        }

        drop(listener);
        self.drain(&context, &connections).await
    }

    /// Accepts until dropped.
    async fn accept(
        &self,
        listener: &TcpListener,
        context: &Arc<ListenerContext>,
        connections: &TaskTracker,
    ) {
        let mut backoff = BACKOFF_MIN;
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => {
                    backoff = BACKOFF_MIN;
                    let cut = context.cut.child_token();
                    if let Some(slot) = self.slot(context, peer, &cut).await {
                        let serving = Arc::clone(context).serve(socket, peer, slot, cut);
                        connections.spawn(self.scheduler.new_flow().schedule(serving));
                    }
                }
                Err(error) if concerns_one_peer(&error) => {
                    self.state.counters.accept_errors.add();
                }
                Err(error) => {
                    self.state.counters.accept_errors.add();
                    if let Some(left_out) = self.accept_log.pass(Instant::now()) {
                        error!(%error, left_out, "failed to accept a connection; pausing");
                    }
                    sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Takes a slot for a connection. Without one, the caller drops and thereby closes the socket.
    async fn slot(
        &self,
        context: &ListenerContext,
        peer: SocketAddr,
        cut: &CancellationToken,
    ) -> Option<Slot> {
        match self.slots.take(peer.ip()) {
            Ok(slot) => {
                self.state.counters.accepted.add();
                Some(slot)
            }
            // Only its handshake can tell whether it is the proxy's.
            Err(reason) if context.tls.is_some() => {
                Some(self.slots.take_provisional(peer.ip(), reason, cut.clone()).await)
            }
            Err(reason) => {
                context.refused(peer, reason);
                None
            }
        }
    }

    async fn drain(&self, context: &ListenerContext, connections: &TaskTracker) -> Drained {
        context.drain.cancel();
        connections.close();

        let calls = &self.state.calls;
        let finished = async {
            connections.wait().await;
            // Another listener may still add calls, in which case the timeout ends the wait.
            calls.close();
            calls.wait().await;
        };
        if timeout(self.state.options.drain_time, finished).await.is_ok() {
            return Drained { cut: 0, abandoned: 0 };
        }

        let drained = Drained { cut: connections.len(), abandoned: calls.len() };
        self.state.counters.cut_drain.add_many(drained.cut as u64);
        info!(cut = drained.cut, abandoned = drained.abandoned, "drain timed out; aborting");
        context.cut.cancel();
        // Connections end at their next poll. One that is stuck ends with the process.
        let _late = timeout(CUT_TIME, connections.wait()).await;
        drained
    }
}

/// Whether an accept error concerns one connection only, rather than a lack of resources.
fn concerns_one_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}
