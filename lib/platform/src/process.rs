//! Lists and names the machine's processes, with `/proc` or with `ps`.

use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, iter};

use nix::unistd::{Pid, getpid};

use crate::{IS_LINUX, program};

const PS: &str = "/bin/ps";

/// A process that runs, or that has not been reaped yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// The id of the process.
    pub pid: Pid,
    /// The id of its parent.
    pub parent: Pid,
    /// The id of its process group.
    pub group: Pid,
}

/// Lists all visible processes. The list is empty if it cannot be read.
pub fn list() -> Vec<Process> {
    if IS_LINUX { from_proc() } else { from_ps() }
}

/// Whether a process with this id exists.
pub fn exists(pid: u32) -> bool {
    if IS_LINUX {
        Path::new(&format!("/proc/{pid}")).exists()
    } else {
        // `ps` lists the kernel as process 0.
        pid != 0 && !name(pid).is_empty()
    }
}

/// Returns the short name of the process, which is empty if it cannot be read.
pub fn name(pid: u32) -> String {
    let name = if IS_LINUX {
        fs::read_to_string(format!("/proc/{pid}/comm"))
    } else {
        program::output(PS, &["-o", "ucomm=", "-p", &pid.to_string()])
    };
    name.unwrap_or_default().trim().to_owned()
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
    let mut ps = Command::new(PS);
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
