//! Finds the process that runs a node, even if `rdb dev` did not start it.
//!
//! A node writes its pid to `<data>/lock`, and keeps that file open and locked until it exits. A
//! process with that pid is the node only if it has the file open, which rules out stale and reused
//! pids.

use std::fs;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use platform::descriptors::has_open;

/// Returns the pid of the process that holds the data directory.
pub fn holder(data: &Path) -> Option<u32> {
    let lock = fs::canonicalize(data.join("lock")).ok()?;
    let pid = disk::DirectoryLock::last_holder(data)?;
    has_open(pid, &lock).then_some(pid)
}

/// Sends a signal. Errors are ignored, because the process may have exited already.
pub fn send(pid: u32, signal: Signal) {
    if let Ok(pid) = i32::try_from(pid) {
        let _gone = kill(Pid::from_raw(pid), signal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_with_the_lock_open_holds_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(holder(dir.path()), None);
        let held = disk::DirectoryLock::take(dir.path()).unwrap();
        assert_eq!(holder(dir.path()), Some(std::process::id()));
        drop(held);
        // The pid is still in the file and still alive, but does not hold it.
        assert_eq!(holder(dir.path()), None);
    }
}
