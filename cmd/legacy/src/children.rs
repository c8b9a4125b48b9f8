//! Tracks child processes, and stops them when the command gets SIGINT or SIGTERM.

use std::process::{self, Command};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{io, thread};

use cli::exit::Exit;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;

/// The pids of the running children. After a signal the lock is never released, so that the command
/// neither starts another child nor reacts to the exit of one.
static RUNNING: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// A child process that is stopped when this is dropped, or when the command gets a signal.
pub(crate) struct Child(pub(crate) process::Child);

impl Child {
    pub(crate) fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut running = running();
        let child = Self(command.spawn()?);
        running.push(child.pid());
        Ok(child)
    }

    /// Returns the exit status if the process has exited.
    pub(crate) fn try_wait(&mut self) -> io::Result<Option<process::ExitStatus>> {
        let mut running = running();
        let status = self.0.try_wait()?;
        running.retain(|pid| status.is_none() || *pid != self.pid());
        Ok(status)
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let mut running = running();
        if let Ok(None) = self.0.try_wait() {
            stop(self.pid());
        }
        running.retain(|pid| *pid != self.pid());
    }
}

/// Installs a handler for SIGINT and SIGTERM that stops the children and exits with code 130.
pub(crate) fn stop_on_signal() -> Result<(), Failure> {
    let listen = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (mut interrupt, mut terminate) = {
            let _context = runtime.enter();
            (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
        };
        thread::Builder::new().spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
            });
            let running = running();
            running.iter().rev().copied().for_each(stop);
            process::exit(Exit::Interrupted.code().into());
        })
    };
    listen().map(drop).map_err(Failure::cannot("install the signal handlers"))
}

/// Defers the handling of a signal until `work` is done. `work` must not start a [`Child`], which
/// would deadlock.
pub(crate) fn uninterrupted<T>(work: impl FnOnce() -> T) -> T {
    let _running = running();
    work()
}

fn running() -> MutexGuard<'static, Vec<Pid>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

fn stop(pid: Pid) {
    let _gone = kill(pid, Signal::SIGTERM).and_then(|()| waitpid(pid, None));
}
