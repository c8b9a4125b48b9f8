//! Runs the command of `rdbctl lock` so that none of its processes outlives the lock.
//!
//! A killed or stopped process cannot clean up, so rdbctl starts the command through a second
//! process, the `supervisor`. That kills the command's `tree` of processes when the `channel`
//! to rdbctl closes, or when a deadline passes that rdbctl extends with each renewal. If the
//! supervisor dies instead, rdbctl kills the tree. ADR 0042 has the reasons.
//!
//! The supervisor is the calling program, started again. That program must:
//!
//! 1. check [`is_supervisor`] first, and if it is true, only call [`run_supervisor`];
//! 2. call [`Signals::block`] before it starts a thread;
//! 3. call [`Job::start`], and pass each event from [`Job::next`] to [`Job::handle`] until that
//!    returns a [`JobOutcome`].

mod channel;
mod signals;
mod spawn;
mod supervisor;
mod tree;
mod witness;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;
use std::time::Instant;

use nix::sys::signal::Signal;
use nix::unistd::dup;

pub use self::channel::JobOutcome;
use self::channel::{Channel, Deadline, Report, Request, Start};
use self::signals::Received;
pub use self::signals::Signals;
pub use self::supervisor::{is_supervisor, run_supervisor};
use self::tree::Tree;
use self::witness::Witness;

/// A handle on a running command. Dropping it kills the command.
pub struct Job {
    supervisor: Child,
    channel: Channel<Request, Report>,
    tree: Tree,
    witness: Option<Witness>,
    signals: Signals,
    on_linger: Option<fn()>,
    deadline: Instant,
    is_started: bool,
    /// How often the supervisor has reported a stop.
    stops: u64,
}

/// Something that [`Job::handle`] must act on.
pub struct Event(EventKind);

enum EventKind {
    Report(Report),
    Signal(Received),
    SupervisorDied,
}

impl Job {
    /// Starts `command` with a fencing token. It is killed at `deadline`, unless that is extended.
    ///
    /// If the command's children outlive it for a while, `on_linger` is called once. It may block.
    pub async fn start(
        command: Vec<OsString>,
        token: u64,
        deadline: Instant,
        signals: Signals,
        on_linger: Option<fn()>,
    ) -> io::Result<Self> {
        // The tree ignores the children that exist now, so it must precede the supervisor.
        let tree = Tree::new();

        let (ours, theirs) = UnixStream::pair()?;
        let mut channel = Channel::new(ours)?;
        // The channel takes the place of stdin, which is inherited under another number.
        let stdin = dup(io::stdin())?;
        let supervisor =
            supervisor::command(theirs).env("RDB_LOCK_TOKEN", token.to_string()).spawn()?;

        let needs_witness = platform::signal::CAN_READ_PENDING && platform::current::has_terminal();
        let witness = needs_witness.then(Witness::start).transpose()?;

        let start = Start {
            command,
            stdin: stdin.as_raw_fd(),
            is_interactive: stdin.is_terminal(),
            blocked: signals.inherited_mask().iter().map(|signal| signal as i32).collect(),
            deadline: Deadline::at(deadline),
        };
        channel.send(&Request::Start(start)).await;

        Ok(Self {
            supervisor,
            channel,
            tree,
            witness,
            signals,
            on_linger,
            deadline,
            is_started: false,
            stops: 0,
        })
    }

    /// Lets the command run until `deadline`.
    pub async fn extend(&mut self, deadline: Instant) {
        if deadline > self.deadline {
            self.deadline = deadline;
            self.channel.send(&Request::Extend(Deadline::at(deadline))).await;
        }
    }

    /// Waits for the next event. Cancelling the wait loses none.
    pub async fn next(&mut self) -> Event {
        let kind = tokio::select! {
            biased;
            report = self.channel.receive() => {
                report.map_or(EventKind::SupervisorDied, EventKind::Report)
            }
            received = self.signals.next() => EventKind::Signal(received),
        };
        Event(kind)
    }

    /// Acts on an event. Returns the outcome once all of the command's processes have ended.
    pub async fn handle(&mut self, event: Event) -> Option<JobOutcome> {
        match event.0 {
            EventKind::Signal(Received { signal: Signal::SIGCONT, .. }) => {
                self.channel.send(&Request::Resume { stops: self.stops }).await;
            }
            EventKind::Signal(mut received) => {
                if let Some(witness) = &mut self.witness {
                    received.is_to_group |= witness.take(received.signal);
                }
                self.channel.send(&Request::Forward(received)).await;
            }
            EventKind::Report(Report::Started(command)) => {
                self.is_started = true;
                self.tree.set_command(command);
            }
            EventKind::Report(Report::Stopped(signal)) => {
                self.stops += 1;
                // The shell waits for rdbctl, so rdbctl must stop too. The supervisor follows its
                // next report with SIGCONT, which cancels the stop if this check misses the report.
                signals::raise_unless(signal, || self.channel.has_message());
            }
            EventKind::Report(Report::Continued) => {}
            EventKind::Report(Report::Lingering) => {
                // A stalled stderr must not delay the renewals.
                if let Some(on_linger) = self.on_linger {
                    tokio::task::spawn_blocking(on_linger);
                }
            }
            EventKind::Report(Report::Ended(outcome)) => {
                let _reaped = self.supervisor.wait();
                return Some(outcome);
            }
            EventKind::SupervisorDied => {
                let signal = self.supervisor.wait().ok().and_then(|status| status.signal());
                self.tree.kill().await;
                let interrupt = signal.filter(|&signal| {
                    !self.is_started
                        && signals::ENDING.map(|ending| ending as i32).contains(&signal)
                });
                return Some(interrupt.map_or(JobOutcome::Unsupervised, JobOutcome::Signaled));
            }
        }
        None
    }

    /// Kills all of the command's processes, and waits until they have ended.
    pub async fn kill(mut self) {
        self.channel.close().await;
        while let Some(report) = self.channel.receive().await {
            if let Report::Ended(_) = report {
                let _reaped = self.supervisor.wait();
                return;
            }
        }
        self.tree.kill().await;
    }
}
