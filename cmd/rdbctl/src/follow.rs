//! Prints the items of an endless stream as they arrive.

use std::os::fd::AsFd;
use std::pin::pin;
use std::{future, io};

use client::Error;
use futures::{Stream, TryStreamExt};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::error::{CommandError, read_error};
use crate::output::{self, Output};
use crate::runtime;

/// Prints each item until the stream fails or the reader closes the pipe.
pub(crate) async fn print<T>(
    mut items: impl Stream<Item = Result<T, Error>> + Unpin,
    mut format: impl FnMut(T) -> String,
) -> Result<Output, CommandError> {
    let mut closed = pin!(stdout_closed());
    loop {
        let item = tokio::select! {
            item = items.try_next() => item.map_err(read_error)?,
            () = &mut closed => None,
        };
        let Some(item) = item else { break };
        if output::text(&format(item))?.is_break() {
            break;
        }
    }
    Ok(Output::default())
}

/// Returns when stdout has lost its reader. A quiet stream makes no write that would notice.
async fn stdout_closed() {
    let polled = runtime::blocking(|| {
        let stdout = io::stdout();
        // Errors and hangups are reported without being requested.
        let mut pipe = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        poll(&mut pipe, PollTimeout::NONE)?;
        Ok(pipe[0].revents())
    });
    let closed = PollFlags::POLLERR | PollFlags::POLLHUP;
    if !matches!(polled.await, Ok(Some(events)) if events.intersects(closed)) {
        future::pending::<()>().await;
    }
}
