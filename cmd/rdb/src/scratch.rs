//! The temporary folder that holds the copies made during a recovery or a restore. It is removed
//! when the command ends or is interrupted, and by the next run after a kill.
//!
//! Copying and replaying cannot be cancelled, and deleting their files while they run could look
//! like a lost group. So on a signal, the process first replaces itself with `exec`, which ends all
//! its threads, and only then removes the folder.

use std::fs::File;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs, thread};

use disk::fault::OrFault;
use nix::sys::signal::{SigSet, Signal};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::exit::{Exit, Failure};
use crate::signals::{self, StopSignals};
use crate::{output, runtime};

/// The hidden subcommand that runs [`clean_up`].
pub(crate) const SUBCOMMAND: &str = "clean-up";

pub(crate) struct Scratch {
    pub(crate) path: PathBuf,
    /// Shows other runs that the folder is in use.
    _lock: File,
    /// Stops the thread that waits for a signal, when dropped.
    _watcher: DropGuard,
}

impl Scratch {
    pub(crate) fn in_temp_dir() -> Result<Self, Failure> {
        Self::beside(&env::temp_dir().join("rdb"))
    }

    pub(crate) fn beside(file: &Path) -> Result<Self, Failure> {
        let mut signals = StopSignals::listen();
        let runtime = runtime::current_thread()?;
        let path = path(file);
        remove_abandoned(file);
        fs::DirBuilder::new().mode(0o700).create(&path).or_fault("create directory", &path)?;
        let lock = File::open(&path).or_fault("open", &path)?;
        // Where this fails, so does `remove_abandoned`, which then keeps the folder.
        let _best_effort = lock.try_lock();

        let dropped = CancellationToken::new();
        let file = file.to_owned();
        let scratch = Self { path, _lock: lock, _watcher: dropped.clone().drop_guard() };
        thread::spawn(move || {
            if runtime.block_on(dropped.run_until_cancelled(signals.recv())).is_some() {
                abort(&file);
            }
        });
        Ok(scratch)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Removes the folder that this process created before it replaced itself.
pub(crate) fn clean_up(file: &Path) -> Exit {
    remove(&path(file));
    Exit::Interrupted
}

/// Removes the folders beside `file` whose processes were killed. They hold decrypted data.
pub(crate) fn remove_abandoned(file: &Path) {
    // In a container, a process that was killed had the same pid.
    let Ok(own) = std::path::absolute(path(file)) else { return };
    remove(&own);

    let entries = own.parent().and_then(|folder| fs::read_dir(folder).ok());
    for other in entries.into_iter().flatten().flatten().map(|entry| entry.path()) {
        let pid = other.extension().and_then(|it| it.to_str()?.strip_prefix("work-"));
        if pid.is_some_and(|pid| pid.parse::<u32>().is_ok())
            && other.file_stem() == own.file_stem()
            && other.is_dir()
            && File::open(&other).is_ok_and(|folder| folder.try_lock().is_ok())
        {
            remove(&other);
        }
    }
}

fn abort(file: &Path) -> ! {
    // The signal mask survives `exec`, so a second signal cannot interrupt the cleanup.
    let stop_signals: SigSet = [Signal::SIGINT, Signal::SIGTERM].into_iter().collect();
    let _best_effort = stop_signals.thread_block();
    let program = env::current_exe().unwrap_or_else(|_| "rdb".into());
    let error = Command::new(program).args([SUBCOMMAND, "--"]).arg(file).exec();
    output::warning(format_args!("cannot remove {}: {error}", path(file).display()));
    signals::exit()
}

fn path(file: &Path) -> PathBuf {
    file.with_added_extension(format!("work-{}", process::id()))
}

fn remove(path: &Path) {
    if path.exists() {
        fs::remove_dir_all(path).or_fault("remove", path).unwrap_or_else(output::warning);
    }
}
