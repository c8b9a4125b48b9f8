//! Tells a signal to rdbctl's whole process group, as from `kill %1`, from one to rdbctl alone.
//!
//! Both look the same to their receiver. So a further process in the group blocks them, and Linux
//! shows which are pending for it. Linux signals the newest member of a group first.

use std::io;
use std::os::unix::net::UnixStream;
use std::process::Child;

use nix::sys::signal::{SigSet, Signal};

use crate::signals::ENDING;
use crate::supervisor;

/// A supervisor that never gets a command.
pub(crate) struct Witness {
    process: Child,
    /// The process exits when this closes.
    _channel: UnixStream,
    /// The signals that earlier witnesses got, and that rdbctl has not handled yet.
    unhandled: SigSet,
}

impl Witness {
    pub(crate) fn start() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let process = supervisor::command(theirs).spawn()?;
        Ok(Self { process, _channel: ours, unhandled: SigSet::empty() })
    }

    /// Whether the group got `signal` since the last call for it.
    pub(crate) fn take(&mut self, signal: Signal) -> bool {
        // Repeating one of the others is harmless.
        if !ENDING.contains(&signal) && !matches!(signal, Signal::SIGUSR1 | Signal::SIGUSR2) {
            return false;
        }
        // A signal stays pending, so noticing the next one takes a new process.
        if self.pending().contains(signal)
            && let Ok(mut successor) = Self::start()
        {
            successor.unhandled = self.unhandled | self.pending();
            *self = successor;
        }
        let is_witnessed = self.unhandled.contains(signal);
        self.unhandled.remove(signal);
        is_witnessed
    }

    fn pending(&self) -> SigSet {
        platform::signal::pending(self.process.id())
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            let _reaped = self.process.kill().and_then(|()| self.process.wait());
        }
    }
}
