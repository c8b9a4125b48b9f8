//! Lists and names the machine's processes, with `/proc` or with `ps`.

use std::fs;
use std::path::Path;

use nix::unistd::Pid;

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
#[cfg(target_os = "linux")]
pub fn list() -> Vec<Process> {
    // The ids in the `/proc` of another PID namespace would name the wrong processes.
    let own = procfs::process::Process::myself();
    if !own.is_ok_and(|own| own.pid == Pid::this().as_raw()) {
        return Vec::new();
    }

    let all = procfs::process::all_processes().into_iter().flatten();
    all.filter_map(|process| process.ok()?.stat().ok())
        .map(|stat| Process {
            pid: Pid::from_raw(stat.pid),
            parent: Pid::from_raw(stat.ppid),
            group: Pid::from_raw(stat.pgrp),
        })
        .collect()
}

/// Lists all visible processes. The list is empty if it cannot be read.
#[cfg(not(target_os = "linux"))]
pub fn list() -> Vec<Process> {
    use std::process::{Command, Stdio};

    let mut ps = Command::new(PS);
    ps.args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid="]).stdout(Stdio::piped());
    let Ok(ps) = ps.spawn() else { return Vec::new() };
    let ps_pid = Pid::from_raw(ps.id().cast_signed());
    let table = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();

    let parse = |line: &str| {
        let mut fields = line.split_whitespace();
        let mut next = || fields.next()?.parse().ok().map(Pid::from_raw);
        Some(Process { pid: next()?, parent: next()?, group: next()? })
    };
    let table = String::from_utf8_lossy(&table);
    table.lines().filter_map(parse).filter(|process| process.pid != ps_pid).collect()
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

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_process_name_cannot_fake_the_fields_after_it() {
        let folder = tempfile::tempdir().unwrap();
        // The file systems of macOS take only UTF-8 names.
        let name: &[u8] = if IS_LINUX { b"\xff) S 1 1" } else { b") S 1 1" };
        let shell = folder.path().join(OsStr::from_bytes(name));
        std::os::unix::fs::symlink("/bin/sh", &shell).unwrap();
        let mut child = Command::new(shell).stdin(Stdio::piped()).spawn().unwrap();

        let listed = list();
        child.wait().unwrap();

        let pid = Pid::from_raw(child.id().cast_signed());
        let expected = Process { pid, parent: Pid::this(), group: nix::unistd::getpgrp() };
        assert!(listed.contains(&expected), "{expected:?}");
    }
}
