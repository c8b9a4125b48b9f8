//! Finds, reaps and kills the descendants of this process.
//!
//! On Linux this process adopts their orphans, so none can leave the tree. Elsewhere an orphan is
//! found only if it is in a process group that the command leads.

use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, iter};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpid, getsid};
use rustix::process::{WaitOptions, WaitStatus, wait};
use tokio::time::sleep;

/// The longest pause between two attempts to kill. Only a process that belongs to another user, or
/// that is stuck in the kernel, survives for that long.
const KILL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A process that runs, or that has not been reaped yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) pid: Pid,
    parent: Pid,
    pub(super) group: Pid,
}

/// The processes of the command.
pub(super) struct Tree {
    /// The children that this process inherited, as in `helper & exec rdbctl lock`.
    unrelated: Vec<Pid>,
    /// The command's first process.
    command: Option<Pid>,
}

impl Tree {
    /// Tracks the processes that this process starts from now on.
    pub(super) fn new() -> Self {
        #[cfg(target_os = "linux")]
        let _unsupported_by_emulators = nix::sys::prctl::set_child_subreaper(true);
        let all = Self { unrelated: Vec::new(), command: None };
        let unrelated = all.processes(|_| true).iter().map(|process| process.pid).collect();
        Self { unrelated, command: None }
    }

    pub(super) fn set_command(&mut self, pid: i32) {
        self.command = Some(Pid::from_raw(pid));
    }

    /// Lists the processes that have not detached from `session`, as daemons do.
    pub(super) fn attached(&self, session: Pid) -> Vec<Process> {
        self.processes(|pid| getsid(Some(pid)).ok().is_none_or(|its| its == session))
    }

    /// Kills all processes, and waits until they are gone.
    pub(super) async fn kill(&self) {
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
        let mut others = if cfg!(target_os = "linux") { from_proc() } else { from_ps() };
        let mut found = Vec::new();
        let mut parents = vec![getpid()];
        let group = self.command.filter(|_| !cfg!(target_os = "linux"));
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
pub(super) fn kill_child(pid: Pid) {
    let _leads_no_group = killpg(pid, Signal::SIGKILL);
    let _already_ended = kill(pid, Signal::SIGKILL);
}

/// Yields the children that have ended, stopped or continued since the last call.
pub(super) fn reap() -> impl Iterator<Item = (Pid, WaitStatus)> {
    let options = WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED;
    iter::from_fn(move || {
        let (pid, status) = wait(options).ok()??;
        Some((Pid::from_raw(pid.as_raw_nonzero().get()), status))
    })
}

fn from_proc() -> Vec<Process> {
    let read = |name: &str| parse_stat(&fs::read(format!("/proc/{name}/stat")).ok()?);
    // The ids in the `/proc` of another PID namespace would name the wrong processes.
    if read("self").is_none_or(|own| own.pid != getpid()) {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.parse::<u32>().is_ok()).filter_map(|name| read(&name)).collect()
}

/// Parses `PID (NAME) STATE PARENT GROUP ...`. The name may contain any bytes.
fn parse_stat(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let (pid, _) = stat.split_once(' ')?;
    let (_, fields) = stat.rsplit_once(')')?;
    parse_ids(iter::once(pid).chain(fields.split_whitespace().skip(1)))
}

fn from_ps() -> Vec<Process> {
    let mut ps = Command::new("/bin/ps");
    ps.args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid="]).stdout(Stdio::piped());
    let Ok(ps) = ps.spawn() else { return Vec::new() };
    let ps_pid = Pid::from_raw(ps.id().cast_signed());
    let table = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let processes = table.lines().filter_map(|line| parse_ids(line.split_whitespace()));
    processes.filter(|process| process.pid != ps_pid).collect()
}

fn parse_ids<'f>(mut fields: impl Iterator<Item = &'f str>) -> Option<Process> {
    let mut next = || fields.next()?.parse().ok().map(Pid::from_raw);
    Some(Process { pid: next()?, parent: next()?, group: next()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_cannot_fake_the_fields_after_it() {
        let process = parse_stat(b"7 (\xff) S 1 1) S 5 6 6 0").unwrap();
        assert_eq!([process.pid, process.parent, process.group].map(Pid::as_raw), [7, 5, 6]);
    }
}
