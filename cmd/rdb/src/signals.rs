//! Stops any subcommand on SIGTERM or SIGINT.
//!
//! Signals are received on a dedicated thread, so nothing else can block them. While a subcommand
//! holds [`StopSignals`], it is notified and shuts itself down. Otherwise the process exits with
//! code 130.

use std::process;
use std::sync::{LazyLock, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::exit::{Exit, Failure};
use crate::runtime;

/// Signals within this time count as one: `timeout` signals its child and then its process group.
const REPEATED_WITHIN: Duration = Duration::from_millis(100);

/// Broadcasts each stop request.
static REQUESTS: LazyLock<watch::Sender<()>> = LazyLock::new(|| watch::Sender::new(()));

static FIRST_REQUEST: OnceLock<Instant> = OnceLock::new();

/// Receives stop requests, for a subcommand that handles them itself.
#[derive(Debug)]
pub(crate) struct StopSignals(watch::Receiver<()>);

impl StopSignals {
    /// Receives all stop requests from now on, until the returned value is dropped.
    pub(crate) fn listen() -> Self {
        Self(REQUESTS.subscribe())
    }

    /// Waits for the next stop request. This is cancel safe: no request is lost.
    pub(crate) async fn recv(&mut self) {
        let _sender_is_static = self.0.changed().await;
    }
}

/// Catches SIGTERM, SIGINT and the signals in `more` for the rest of the process.
pub(crate) fn start(more: &[SignalKind]) -> Result<(), Failure> {
    let runtime = runtime::current_thread()?;
    let kinds = [&[SignalKind::terminate(), SignalKind::interrupt()], more].concat();
    let signals: Result<_, _> = runtime.block_on(async { kinds.into_iter().map(signal).collect() });
    let thread = thread::Builder::new().name("signals".to_owned());
    signals
        .and_then(|signals| thread.spawn(move || runtime.block_on(forward(signals))))
        .map(drop)
        .map_err(Failure::cannot("wait for signals"))
}

/// Returns the time since the first stop request, if there was one.
pub(crate) fn stopping_for() -> Option<Duration> {
    FIRST_REQUEST.get().map(Instant::elapsed)
}

/// Exits immediately with code 130.
pub(crate) fn exit() -> ! {
    crate::log_queue::flush();
    process::exit(Exit::Interrupted.code().into())
}

async fn forward(mut signals: Vec<Signal>) {
    let mut next = async || {
        select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    };
    loop {
        next().await;
        FIRST_REQUEST.get_or_init(Instant::now);
        if REQUESTS.send(()).is_err() {
            exit();
        }
        sleep(REPEATED_WITHIN).await;
        let _repeated = timeout(Duration::ZERO, next()).await;
    }
}
