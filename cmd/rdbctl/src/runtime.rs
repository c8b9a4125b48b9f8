//! Runs the async part of a command, and its blocking I/O on other threads.

use std::io;

use futures::future::LocalBoxFuture;
use tokio::task::spawn_blocking;

use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::Output;

/// Runs `work` on a new runtime. Blocking tasks that are still running afterwards are abandoned.
pub(crate) fn block_on(
    work: impl Future<Output = Result<Output, CommandError>>,
) -> Result<Output, CommandError> {
    block_on_boxed(Box::pin(work))
}

/// This is not generic, so that tokio's scheduler is compiled once instead of once per command.
fn block_on_boxed(
    work: LocalBoxFuture<'_, Result<Output, CommandError>>,
) -> Result<Output, CommandError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CommandError {
        exit: Exit::Failure,
        message: format!("cannot start the async runtime: {error}"),
        hint: "the system may be out of file descriptors".to_owned(),
    })?;
    let done = runtime.block_on(work);
    // A blocking task may be stuck on a stalled pipe.
    runtime.shutdown_background();
    done
}

/// Runs blocking I/O on another thread, so that the command still reacts to signals. A stalled
/// pipe does not delay the exit, because [`block_on`] does not wait for that thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}
