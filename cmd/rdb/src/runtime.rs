//! Runtime: the threads that a verb runs on, and the signals that stop it.

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::Failure;

/// Starts a runtime with that many worker threads.
pub(crate) fn start(workers: usize) -> Result<Runtime, Failure> {
    let mut runtime = Builder::new_multi_thread();
    runtime.worker_threads(workers).enable_all();
    // With the LIFO slot, a connection runs right after the first task that wakes it, and writes
    // one message per system call. Without it, it waits its turn and writes many at once.
    #[cfg(tokio_unstable)]
    runtime.disable_lifo_slot();
    runtime.build().map_err(Failure::cannot("start the runtime"))
}

/// Starts a runtime without threads of its own.
pub(crate) fn current_thread() -> Result<Runtime, Failure> {
    Builder::new_current_thread().enable_all().build().map_err(Failure::cannot("start a runtime"))
}

/// The signals that ask the process to stop.
#[derive(Debug)]
pub(crate) struct StopSignals(Vec<Signal>);

impl StopSignals {
    /// Catches SIGTERM, SIGINT and the signals in `more` from now on.
    pub(crate) fn listen(more: &[SignalKind]) -> Result<Self, Failure> {
        let kinds = [&[SignalKind::terminate(), SignalKind::interrupt()], more].concat();
        let signals: Result<_, _> = kinds.into_iter().map(signal).collect();
        signals.map(Self).map_err(Failure::cannot("wait for signals"))
    }

    /// Waits for the next of them. Cancelling the wait loses no signal.
    pub(crate) async fn recv(&mut self) {
        futures::future::select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}
