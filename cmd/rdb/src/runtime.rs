//! Builds the tokio runtimes that subcommands run on.

use tokio::runtime::{Builder, Runtime};

use crate::exit::Failure;

/// Starts a multi-threaded runtime with `workers` worker threads.
pub(crate) fn start(workers: usize) -> Result<Runtime, Failure> {
    let mut runtime = Builder::new_multi_thread();
    runtime.worker_threads(workers).enable_all();
    // With the LIFO slot, a connection runs right after the first task that wakes it, and writes
    // one message per system call. Without it, it waits its turn and writes many at once.
    #[cfg(tokio_unstable)]
    runtime.disable_lifo_slot();
    runtime.build().map_err(Failure::cannot("start the runtime"))
}

/// Starts a runtime that runs all tasks on the calling thread.
pub(crate) fn current_thread() -> Result<Runtime, Failure> {
    Builder::new_current_thread().enable_all().build().map_err(Failure::cannot("start a runtime"))
}
