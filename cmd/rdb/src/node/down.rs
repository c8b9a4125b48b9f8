//! Keeps a failed node from being restarted in a loop (`node.stay_down`).
//!
//! Container engines restart a process whatever its exit code. So after a fault that needs an
//! operator, the node replaces itself with `rdb down CODE`, which has no files open, serves
//! no requests, and waits for a signal.

use super::restart;
use crate::exit::{self, Exit, Failure};
use crate::runtime;
use crate::signals::StopSignals;

/// The hidden subcommand that runs [`wait`].
pub(crate) const SUBCOMMAND: &str = "down";

/// Replaces the process with `rdb down`. Returns if `exit` needs no operator, or if `exec` fails.
pub(crate) fn stay(exit: Exit) {
    if !matches!(exit, Exit::StorageFault | Exit::DiskFull | Exit::Refused) {
        return;
    }
    tracing::error!(
        code = exit.code(),
        "this node stays down until it is restarted: {}",
        exit::find(exit.code().into()).unwrap_or_default().1
    );
    let error = restart::exec_with([SUBCOMMAND.into(), exit.code().to_string().into()]);
    tracing::error!(%error, "cannot execute `rdb down`; exiting instead");
}

/// Waits for SIGTERM or SIGINT, then returns the exit code of the failed node.
pub(crate) fn wait(code: u8) -> Result<Exit, Failure> {
    runtime::current_thread()?.block_on(async {
        StopSignals::listen().recv().await;
        Ok(exit::find(code.into()).map_or(Exit::Failure, |(exit, _)| exit))
    })
}
