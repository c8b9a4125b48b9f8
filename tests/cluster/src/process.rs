//! Starts and signals processes, and reads their state from `/proc`.
//!
//! Callers address a process by id only after its command line has shown that it belongs to the
//! test, because the system may have reused the id.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// A running program. Dropping it kills the process.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts the program.
    pub fn start(command: &mut Command) -> Result<Self, String> {
        let child = command.spawn();
        let program = command.get_program().display();
        child.map(Self).map_err(|error| format!("start {program}: {error}"))
    }

    /// Whether it has not exited yet.
    pub fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// Sends a signal; a process that is gone counts as having got it.
pub fn signal(pid: u32, signal: Signal) {
    if let Ok(pid) = i32::try_from(pid) {
        let _gone = signal::kill(Pid::from_raw(pid), signal);
    }
}

/// Whether any thread of the process is left. Its first thread may be gone long
/// before the last one has let go of files, locks and ports.
pub fn is_running(pid: u32) -> bool {
    thread_states(pid).any(|state| !matches!(state, 'Z' | 'X'))
}

/// Whether the process is stopped by a signal.
pub fn is_paused(pid: u32) -> bool {
    state(Path::new(&format!("/proc/{pid}"))) == Some('T')
}

/// Whether all threads are stopped by a signal. Each one first completes its disk I/O.
pub(crate) fn is_fully_paused(pid: u32) -> bool {
    thread_states(pid).all(|state| state == 'T')
}

fn thread_states(pid: u32) -> impl Iterator<Item = char> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
    threads.flatten().filter_map(|thread| state(&thread.path()))
}

fn state(of: &Path) -> Option<char> {
    let stat = fs::read_to_string(of.join("stat")).ok()?;
    // The name before it is in parentheses and may hold anything.
    let (_, after) = stat.rsplit_once(')')?;
    after.trim_start().chars().next()
}

/// Whether an argument of the process's command line names something in `directory`.
pub fn is_of(pid: u32, directory: &Path) -> bool {
    let Ok(line) = fs::read(format!("/proc/{pid}/cmdline")) else { return false };
    let directory = directory.to_string_lossy();
    let names = |argument: &[u8]| String::from_utf8_lossy(argument).contains(&*directory);
    // The first argument is the program.
    line.split(|&byte| byte == 0).skip(1).any(names)
        || fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(&*directory))
}

/// Every running process that has `directory` in its command line, or works in it.
pub fn all_of(directory: &Path) -> Vec<u32> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let own = std::process::id();
    pids.filter(|&pid| pid != own && is_running(pid) && is_of(pid, directory)).collect()
}

/// Bytes of memory that the process holds, pages of mapped files left out:
/// those are the system's to take back.
pub fn anonymous_bytes(pid: u32) -> Option<u64> {
    status_bytes(pid, "RssAnon:")
}

/// Bytes of memory that the process holds, mapped files included.
pub fn resident_bytes(pid: u32) -> Option<u64> {
    status_bytes(pid, "VmRSS:")
}

/// The CPU time that the process has used, in all its threads.
pub fn cpu_time(pid: u32) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, after) = stat.rsplit_once(')')?;
    // Fields 14 and 15, of which the third is the first here, in hundredths of a second.
    let ticks = after.split_whitespace().skip(11).take(2).map(str::parse::<u64>);
    Some(Duration::from_millis(10 * ticks.sum::<Result<u64, _>>().ok()?))
}

/// The bytes that the process has caused to be written to storage.
pub fn written_bytes(pid: u32) -> Option<u64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    io.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok()
}

fn status_bytes(pid: u32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// Open file descriptors of the process, sockets included.
pub fn descriptors(pid: u32) -> Option<usize> {
    fs::read_dir(format!("/proc/{pid}/fd")).ok().map(Iterator::count)
}

/// Threads of the process.
pub fn threads(pid: u32) -> Option<usize> {
    fs::read_dir(format!("/proc/{pid}/task")).ok().map(Iterator::count)
}
