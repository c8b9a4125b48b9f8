//! Restarts a removed node in the same process, so that it joins again (`node.rejoin`).
//!
//! An exit would depend on a service manager, which may count it as a crash and delay the start.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::exit::Exit;
use crate::signals;

/// Executes this program again, with the same arguments. Returns if a stop signal has arrived, or
/// if `exec` fails.
pub(super) fn exec() -> Exit {
    if signals::stopping_for().is_some() {
        return Exit::Success;
    }
    tracing::info!("restarting to join the cluster as a new node");
    let program = env::current_exe().unwrap_or_else(|_| "rdb".into());
    crate::log_queue::flush();
    let error = Command::new(program).args(env::args_os().skip(1)).exec();
    tracing::error!(%error, "cannot restart; start this node again to let it join");
    Exit::Failure
}
