//! Restarts a node in the same process: to join again, or to recover from a storage fault.
//!
//! An exit would depend on a service manager, which may count it as a crash and delay the start.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io};

use node::{Fatal, Node};

use crate::exit::Exit;
use crate::signals;

/// The shortest time between restarts. A start may fail at once, as on a disk without inodes.
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Restarts the node once a page of a mapped file is unreadable. The next start reads all files
/// without a map first, and repairs the damaged one.
pub(super) fn on_bus_error(node: &Node) -> io::Result<()> {
    let on_fatal = Arc::clone(&node.world.on_fatal);
    let what = "cannot access a page of a mapped file (SIGBUS)";
    disk::bus_error::catch(move || on_fatal(Fatal::Restart(what.to_owned())))
}

/// Executes this program again, with the same arguments. Returns if a stop signal has arrived, or
/// if `exec` fails.
pub(super) fn exec() -> Exit {
    if signals::stopping_for().is_some() {
        return Exit::Success;
    }
    let error = exec_with(env::args_os().skip(1));
    tracing::error!(%error, "cannot restart; start this node again");
    Exit::Failure
}

/// Replaces the process with this program. Returns only if that fails.
pub(super) fn exec_with(arguments: impl IntoIterator<Item = OsString>) -> io::Error {
    let running = env::current_exe().unwrap_or_else(|_| "rdb".into());
    // Linux adds this suffix once an upgrade has replaced the file.
    let replaced = running.to_str().and_then(|path| path.strip_suffix(" (deleted)"));
    let program = replaced.map_or(running.as_path(), Path::new);

    disk::descriptors::close_data_files_on_exec();
    crate::log_queue::flush();
    Command::new(program).args(arguments).exec()
}
