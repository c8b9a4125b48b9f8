//! Receives the signals that are forwarded to the command.
//!
//! They are blocked and read by a thread. Handlers would replace the dispositions that the command
//! must inherit, such as the ignored SIGHUP of `nohup`.

use std::{io, thread};

use nix::sys::signal::Signal::{
    self, SIGALRM, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1,
    SIGUSR2, SIGWINCH,
};
use nix::sys::signal::{SigSet, SigmaskHow, raise};
use nix::unistd::{getpid, getsid};
use platform::signal::{is_ignored, reader};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// The signals that ask a job to end.
pub(crate) const ENDING: [Signal; 4] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM];

/// The signals that stop and continue a job.
pub(crate) const JOB_CONTROL: [Signal; 4] = [SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT];

/// The signals whose meaning is up to the command.
const NOTIFYING: [Signal; 4] = [SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH];

/// A signal that this process has received.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Received {
    #[serde(with = "number")]
    pub(crate) signal: Signal,
    /// Whether it is known to have reached the whole process group, as a terminal's signals do.
    pub(crate) is_to_group: bool,
}

/// The signals of this process.
pub struct Signals {
    received: mpsc::Receiver<Received>,
    inherited_mask: SigSet,
}

impl Signals {
    /// Starts to receive signals. No other thread may exist yet, because it would not block them.
    pub fn block() -> io::Result<Self> {
        let inherited_mask = forwarded().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let read = reader(forwarded())?;
        let leads_session = getsid(None) == Ok(getpid());

        // Further signals stay pending in the kernel.
        let (sender, received) = mpsc::channel(1);
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            while !sender.is_closed() {
                let Some((signal, is_from_kernel)) = read() else { continue };
                let is_of_terminal = match signal {
                    // A hangup reaches only the session's leader, and the others when that exits.
                    SIGHUP => !leads_session,
                    SIGINT | SIGQUIT | SIGTSTP | SIGTTIN | SIGTTOU | SIGWINCH => true,
                    _ => false,
                };
                let is_to_group = is_from_kernel && is_of_terminal;
                let _closed = sender.blocking_send(Received { signal, is_to_group });
            }
        })?;
        Ok(Self { received, inherited_mask })
    }

    pub(crate) fn inherited_mask(&self) -> &SigSet {
        &self.inherited_mask
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Received {
        self.received.recv().await.expect("the thread runs while it has a receiver")
    }

    /// Waits for a signal that asks this process to end. The others take their usual effect.
    pub async fn interrupt(&mut self) {
        loop {
            match self.next().await.signal {
                signal if self.inherited_mask.contains(signal) || is_ignored(signal) => {}
                signal if ENDING.contains(&signal) => return,
                signal => raise_unless(signal, || false),
            }
        }
    }
}

/// All signals that are forwarded.
pub(crate) fn forwarded() -> SigSet {
    [ENDING, JOB_CONTROL, NOTIFYING].into_iter().flatten().collect()
}

/// Makes a blocked signal pending, and lets it take its usual effect unless `is_obsolete`.
pub(crate) fn raise_unless(signal: Signal, is_obsolete: impl FnOnce() -> bool) {
    raise(signal).expect("the signal is valid");
    if !is_obsolete() {
        deliver_pending(signal.into());
    }
}

/// Lets those of the blocked `signals` that are pending take their usual effect.
pub(crate) fn deliver_pending(signals: SigSet) {
    signals.thread_unblock().and(signals.thread_block()).expect("the signals are valid");
}

/// Serializes a signal as its number.
pub(crate) mod number {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Signal;

    pub(crate) fn serialize<S: Serializer>(signal: &Signal, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_i32(*signal as i32)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Signal, D::Error> {
        Signal::try_from(i32::deserialize(from)?).map_err(Error::custom)
    }
}
