//! Children: the processes that a command starts, which end with it on SIGINT or SIGTERM.

use std::process::{self, Command};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{io, thread};

use api::exit::Exit;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;

/// After a signal this stays locked, so that the command starts nothing more, and does not act on
/// the end of a child.
static RUNNING: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// A process that is stopped when this is dropped, and on a signal.
pub(crate) struct Child(pub(crate) process::Child);

impl Child {
    pub(crate) fn spawn(command: &mut Command) -> io::Result<Self> {
        let mut running = running();
        let child = Self(command.spawn()?);
        running.push(child.pid());
        Ok(child)
    }

    /// The exit status, if it has ended.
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

/// From now on a signal stops the children, and then ends the process with 130.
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
    listen().map(drop).map_err(Failure::cannot("wait for signals"))
}

/// Delays the effect of a signal until `work` is done. It must not start a [`Child`].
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
