//! An exclusive lock that allows only one process per data directory.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};

use crate::fault::{Fault, OrFault};

/// An exclusive lock on a directory. The kernel releases it when the process exits or crashes.
#[derive(Debug)]
pub struct DirectoryLock {
    _held: Flock<File>,
}

/// An error from [`DirectoryLock::take`].
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error(
        "data directory {} is in use by another process{}; stop it, or use another directory",
        path.display(), holder.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    Held {
        /// The directory.
        path: PathBuf,
        /// The id of the other process, if it has written it to the lock file.
        holder: Option<u32>,
    },
    /// The lock file cannot be used.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl DirectoryLock {
    /// Locks the directory. Fails immediately if another process holds the lock.
    pub fn take(directory: &Path) -> Result<Self, LockError> {
        let path = directory.join("lock");
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .or_fault("open lock file", &path)?;

        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(mut held) => {
                let write = |file: &mut File| {
                    file.set_len(0)?;
                    file.rewind()?;
                    file.write_all(std::process::id().to_string().as_bytes())
                };
                write(&mut held).or_fault("write lock file", &path)?;
                Ok(Self { _held: held })
            }
            Err((_, nix::errno::Errno::EWOULDBLOCK)) => Err(LockError::Held {
                path: directory.to_owned(),
                holder: Self::last_holder(directory),
            }),
            Err((_, errno)) => {
                Err(LockError::Fault(Fault::io("lock directory", path, errno.into())))
            }
        }
    }

    /// Whether a process holds the lock, in whichever container. This needs only read access.
    pub fn is_held(directory: &Path) -> bool {
        File::open(directory.join("lock")).is_ok_and(|file| {
            let probe = Flock::lock(file, FlockArg::LockSharedNonblock);
            matches!(probe, Err((_, nix::errno::Errno::EWOULDBLOCK)))
        })
    }

    /// Returns the pid that the last holder had in its own pid namespace.
    pub fn last_holder(directory: &Path) -> Option<u32> {
        std::fs::read_to_string(directory.join("lock")).ok()?.trim().parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_directory_cannot_be_locked_until_released() {
        let dir = tempfile::tempdir().unwrap();
        let held = DirectoryLock::take(dir.path()).unwrap();
        let error = DirectoryLock::take(dir.path()).unwrap_err();
        let LockError::Held { holder, .. } = error else { panic!("{error}") };
        assert_eq!(holder, Some(std::process::id()));
        assert!(DirectoryLock::is_held(dir.path()));
        drop(held);
        assert!(!DirectoryLock::is_held(dir.path()));
        DirectoryLock::take(dir.path()).unwrap();
    }
}
