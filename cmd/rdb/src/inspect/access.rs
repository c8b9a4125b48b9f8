//! Handles what can keep this process from reading healthy data, such as its user or container.

use std::path::Path;
use std::process::{self, Command};
use std::{env, fs, io};

use disk::fault::Cause;
use disk::{DirectoryLock, Fault};
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};

use crate::exit::{self, Exit, Failure};

const RUN_AS_OWNER: &str = "run this command as the user that runs the node";

/// Returns what to do about a fault that says nothing about the data or the disk.
pub(super) fn remedy(fault: &Fault) -> Option<&'static str> {
    if fault.is_held_by_tool() {
        return Some("close the mdb_dump or other tool that has the files open");
    }

    let Cause::Io(error) = &fault.cause else { return None };
    match Errno::from_raw(error.raw_os_error()?) {
        Errno::EACCES | Errno::EPERM => Some(RUN_AS_OWNER),
        Errno::EAGAIN => Some("a reader in another container has the same pid; try again"),
        Errno::ENOMEM => Some("raise the limit on memory or address space (ulimit -v)"),
        Errno::EMFILE | Errno::ENFILE => Some("raise the limit on open files (ulimit -n)"),
        Errno::EROFS | Errno::ENOSPC | Errno::EDQUOT | Errno::ENOLCK | Errno::ENODEV => {
            Some("inspect a copy on a local, writable file system")
        }
        _ => None,
    }
}

/// Fails if this user may not list the directory or its folders, which would then look empty.
pub(crate) fn check_listable(directory: &Path) -> Result<(), Failure> {
    for folder in [directory.to_owned(), directory.join(LOG_FOLDER), directory.join(STATE_FOLDER)] {
        if let Err(error) = fs::read_dir(&folder)
            && error.kind() == io::ErrorKind::PermissionDenied
        {
            let message = format!("cannot list {}: {error}; {RUN_AS_OWNER}", folder.display());
            return Err(Failure::new(Exit::Failure, message));
        }
    }
    Ok(())
}

/// Fails if a running node's directory is mounted read-only here. LMDB would then read without
/// registering in its lock file, and the node would overwrite the pages that it reads.
pub(super) fn check_mount(directory: &Path) -> Result<(), Failure> {
    let is_read_only =
        statvfs(directory).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY));
    if is_read_only && DirectoryLock::is_held(directory) {
        return Err(Failure::new(
            Exit::Failure,
            "a running node's data cannot be read consistently through a read-only mount; mount \
             it writable, or stop the node",
        ));
    }
    Ok(())
}

/// Whether this process has the node's pid, as the first processes of two containers do. LMDB
/// identifies readers by pid, so one of the two would be locked out.
pub(super) fn has_pid_of_node(directory: &Path) -> bool {
    DirectoryLock::last_holder(directory) == Some(process::id())
}

/// Runs this command again in a child process, which has another pid.
pub(super) fn rerun_in_child() -> Result<Exit, Failure> {
    let run = |program| Command::new(program).args(env::args_os().skip(1)).status();
    let status = env::current_exe().and_then(run);
    let status = status.map_err(Failure::cannot("get a pid other than the node's"))?;
    let exit = status.code().and_then(exit::find).map(|(exit, _)| exit);
    exit.ok_or_else(|| Failure::new(Exit::Failure, format!("the inspection ended with {status}")))
}
