//! The process between rdbctl and the command. It uses no network and prints nothing while the
//! command runs, so that nothing keeps it from killing the command in time.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, io};

use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{Pid, getpgid, getppid};
use rustix::process::WaitStatus;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use crate::channel::{Channel, JobOutcome, Report, Request, Start};
use crate::signals::{ENDING, JOB_CONTROL, Received, Signals};
use crate::spawn::{Spawned, spawn};
use crate::tree::{self, Tree};

/// The process's name. It lacks `rdbctl`, so that killing that by name spares the supervisor.
const NAME: &str = "lock-supervisor";

/// The only argument, which makes rdbctl run as a supervisor.
const FLAG: &str = "--supervise";

/// How often the command's remaining processes are listed. No signal reports that one detaches.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long processes may outlive the command before the user is told.
const LINGER_NOTICE: Duration = Duration::from_secs(2);

struct Supervisor<'s> {
    channel: &'s mut Channel<Report, Request>,
    tree: &'s Tree,
    start: Start,
    rdbctl: Pid,
    command: Spawned,
    /// How the command's first process ended.
    outcome: Option<JobOutcome>,
    /// Whether rdbctl was told to stop.
    is_stopped: bool,
    /// How often it was told so.
    stops: u64,
    /// For each forwarded signal, the processes that did not get it.
    deferred: BTreeMap<Signal, Vec<Pid>>,
    /// When to report that processes outlive the command.
    notice_at: Option<Instant>,
}

/// Returns the command that starts a supervisor with its end of the channel.
pub(crate) fn command(channel: UnixStream) -> Command {
    let mut command = Command::new(platform::current::executable());
    command.arg0(NAME).arg(FLAG).stdin(OwnedFd::from(channel));
    command
}

/// Whether this process was started as a supervisor.
pub fn is_supervisor() -> bool {
    env::args_os().skip(1).eq([FLAG])
}

/// Runs the job that rdbctl requests on stdin. It blocks signals, so no other thread may exist.
pub async fn run_supervisor() -> io::Result<()> {
    platform::current::set_name(NAME);
    let rdbctl = getppid();
    let mut channel = Channel::new(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    let Some(Request::Start(start)) = channel.receive().await else { return Ok(()) };

    let mut tree = Tree::new();
    let children = signal(SignalKind::child())?;
    let outcome = match (!start.deadline.remaining().is_zero()).then(|| spawn(&start)) {
        None => JobOutcome::Expired,
        Some(Err(error)) => JobOutcome::NotStarted(error.to_string()),
        Some(Ok(command)) => {
            tree.set_command(command.pid.as_raw());
            channel.send(&Report::Started(command.pid.as_raw())).await;
            let supervisor = Supervisor {
                channel: &mut channel,
                tree: &tree,
                start,
                rdbctl,
                command,
                outcome: None,
                is_stopped: false,
                stops: 0,
                deferred: BTreeMap::new(),
                notice_at: None,
            };
            supervisor.supervise(children).await?
        }
    };

    channel.send(&Report::Ended(outcome)).await;
    Ok(())
}

impl Supervisor<'_> {
    /// Returns once the command's processes have ended, by themselves or by force.
    async fn supervise(
        mut self,
        mut children: tokio::signal::unix::Signal,
    ) -> io::Result<JobOutcome> {
        SigSet::from(Signal::SIGCHLD).thread_unblock()?;
        let mut signals = Signals::block()?;

        let reason = loop {
            let remaining = self.start.deadline.remaining();
            if remaining.is_zero() && !self.channel.has_message() {
                break JobOutcome::Expired;
            }

            tokio::select! {
                request = self.channel.receive() => match request {
                    Some(Request::Extend(deadline)) => self.start.deadline = deadline,
                    Some(Request::Forward(received)) => self.forward(received),
                    Some(Request::Resume { stops }) => self.resume(stops).await,
                    Some(Request::Start(_)) | None => break JobOutcome::Unsupervised,
                },
                received = signals.next() => self.forward(received),
                _ = children.recv() => {}
                () = sleep(remaining) => {}
                () = sleep(POLL_INTERVAL), if self.outcome.is_some() => {}
            }

            self.reap().await;
            let is_last = |_: &mut JobOutcome| self.tree.attached(self.command.session).is_empty();
            if let Some(outcome) = self.outcome.take_if(is_last) {
                return Ok(outcome);
            }
            if !self.is_stopped && self.notice_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.channel.send(&Report::Lingering).await;
            }
        };

        if self.outcome.is_none() {
            tree::kill_child(self.command.pid);
        }
        self.tree.kill().await;
        Ok(reason)
    }

    async fn resume(&mut self, stops: u64) {
        self.reap().await;
        if self.is_stopped && stops == self.stops {
            self.forward(Received { signal: Signal::SIGCONT, is_to_group: false });
        }
    }

    async fn reap(&mut self) {
        for (pid, status) in tree::reap() {
            self.child_changed(pid, status).await;
        }
    }

    /// Records the command's end, and makes rdbctl stop and continue with it. After its end, the
    /// remaining children stand for the job.
    async fn child_changed(&mut self, pid: Pid, status: WaitStatus) {
        if pid != self.command.pid && self.outcome.is_none() {
            return;
        }

        if let Some(number) = status.stopping_signal() {
            let signal = match Signal::try_from(number) {
                Ok(signal) if JOB_CONTROL.contains(&signal) => signal,
                // Some programs stop themselves with SIGSTOP when they get Ctrl-Z.
                _ if self.command.shared_group.is_some() => Signal::SIGTSTP,
                _ => return,
            };
            self.is_stopped = true;
            self.stops += 1;
            return self.channel.send(&Report::Stopped(signal)).await;
        }

        if std::mem::take(&mut self.is_stopped) {
            self.channel.send(&Report::Continued).await;
            let _already_ended = kill(self.rdbctl, Signal::SIGCONT);
        }
        if self.outcome.is_none() && !status.continued() {
            let signaled = status.terminating_signal().map(JobOutcome::Signaled);
            self.outcome = signaled.or(status.exit_status().map(JobOutcome::Exited));
            self.notice_at = Some(Instant::now() + LINGER_NOTICE);
            self.send_deferred(status);
        }
    }

    /// Sends a signal to the command or to its process group, or after its end to all remaining
    /// processes. It skips those that got the signal as members of rdbctl's group.
    fn forward(&mut self, received: Received) {
        let Received { signal, is_to_group } = received;
        let Spawned { pid, session, shared_group } = self.command;
        let has_signal = |group| is_to_group && Some(group) == shared_group;
        let mut others = self.tree.attached(session);
        others.retain(|process| !has_signal(process.group));
        if self.outcome.is_some() {
            return send(signal, others.iter().map(|process| process.pid));
        }

        let includes_children = is_to_group
            || JOB_CONTROL.contains(&signal)
            || (ENDING.contains(&signal) && !self.start.is_interactive);
        others.retain(|process| process.pid != pid);
        match getpgid(Some(pid)) {
            Ok(group) if has_signal(group) => {}
            Ok(group) if includes_children => {
                let members: Vec<_> = others.extract_if(.., |other| other.group == group).collect();
                if Some(group) == shared_group {
                    // The group also contains rdbctl, and the rest of its pipeline.
                    send(signal, [pid].into_iter().chain(members.iter().map(|member| member.pid)));
                } else {
                    let _already_ended = killpg(group, signal);
                }
            }
            _ => send(signal, [pid]),
        }

        self.deferred.insert(signal, others.iter().map(|process| process.pid).collect());
    }

    /// Passes the signals that ended the command on to the processes that it has left behind.
    fn send_deferred(&self, status: WaitStatus) {
        for (&signal, missed) in &self.deferred {
            if ENDING.contains(&signal) || status.terminating_signal() == Some(signal as i32) {
                let remaining = self.tree.attached(self.command.session);
                let pids = remaining.iter().map(|process| process.pid);
                send(signal, pids.filter(|pid| missed.contains(pid)));
            }
        }
    }
}

fn send(signal: Signal, pids: impl IntoIterator<Item = Pid>) {
    for pid in pids {
        let _already_ended = kill(pid, signal);
    }
}
