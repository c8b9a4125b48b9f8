//! Finds, reaps and kills the descendants of this process.
//!
//! On Linux this process adopts their orphans, so none can leave the tree. Elsewhere an orphan is
//! found only if it is in a process group that the command leads.

use std::iter;
use std::time::Duration;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpid, getsid};
use platform::current::{CAN_ADOPT_ORPHANS, adopt_orphans};
use platform::process::Process;
use rustix::process::{WaitOptions, WaitStatus, wait};
use tokio::time::sleep;

/// The longest pause between two attempts to kill. Only a process that belongs to another user, or
/// that is stuck in the kernel, survives for that long.
const KILL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The processes of the command.
pub(crate) struct Tree {
    /// The children that this process inherited, as in `helper & exec rdbctl lock`.
    unrelated: Vec<Pid>,
    /// The command's first process.
    command: Option<Pid>,
}

impl Tree {
    /// Tracks the processes that this process starts from now on.
    pub(crate) fn new() -> Self {
        adopt_orphans();
        let all = Self { unrelated: Vec::new(), command: None };
        let unrelated = all.processes(|_| true).iter().map(|process| process.pid).collect();
        Self { unrelated, command: None }
    }

    pub(crate) fn set_command(&mut self, pid: i32) {
        self.command = Some(Pid::from_raw(pid));
    }

    /// Lists the processes that have not detached from `session`, as daemons do.
    pub(crate) fn attached(&self, session: Pid) -> Vec<Process> {
        self.processes(|pid| getsid(Some(pid)).ok().is_none_or(|sid| sid == session))
    }

    /// Kills all processes, and waits until they are gone.
    pub(crate) async fn kill(&self) {
        let mut pause = Duration::from_millis(1);
        loop {
            let processes = self.processes(|_| true);
            if processes.is_empty() {
                return;
            }
            // Parents go first, so that no script sees a step fail and starts the next.
            for process in processes {
                let _already_ended = kill(process.pid, Signal::SIGKILL);
            }
            sleep(pause).await;
            pause = KILL_PAUSE_MAX.min(2 * pause);
            reap().for_each(drop);
        }
    }

    /// Lists the processes, parents first, without the subtrees whose roots are not `included`.
    fn processes(&self, included: impl Fn(Pid) -> bool) -> Vec<Process> {
        let mut others = platform::process::list();
        let mut found = Vec::new();
        let mut parents = vec![getpid()];
        let group = self.command.filter(|_| !CAN_ADOPT_ORPHANS);
        while let Some(parent) = parents.pop() {
            let is_child =
                |other: &mut Process| other.parent == parent || Some(other.group) == group;
            for child in others.extract_if(.., is_child) {
                if !self.unrelated.contains(&child.pid) && included(child.pid) {
                    parents.push(child.pid);
                    found.push(child);
                }
            }
        }
        found
    }
}

/// Kills a child that has not been reaped, and the process group that it may lead. This needs no
/// list of processes, so it is quick, and works without `/proc`.
pub(crate) fn kill_child(pid: Pid) {
    let _leads_no_group = killpg(pid, Signal::SIGKILL);
    let _already_ended = kill(pid, Signal::SIGKILL);
}

/// Yields the children that have ended, stopped or continued since the last call.
pub(crate) fn reap() -> impl Iterator<Item = (Pid, WaitStatus)> {
    let options = WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED;
    iter::from_fn(move || {
        let (pid, status) = wait(options).ok()??;
        Some((Pid::from_raw(pid.as_raw_nonzero().get()), status))
    })
}
