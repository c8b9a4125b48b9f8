//! Finds the processes that have a file open or listen on a port, with `/proc` or with `lsof`.
//!
//! Only root sees the descriptors of other users' processes.

use std::path::Path;

/// Whether the process has the file at this canonical path open.
pub fn has_open(pid: u32, file: &Path) -> bool {
    // `procfs` converts the paths of descriptors in the same way.
    system::has_open(pid, &file.to_string_lossy())
}

/// Whether the process listens on the TCP port.
pub fn listens_on(pid: u32, port: u16) -> bool {
    system::listens_on(pid, port)
}

/// Returns the id of a process that listens on the TCP port.
pub fn listener(port: u16) -> Option<u32> {
    system::listener(port)
}

#[cfg(target_os = "linux")]
mod system {
    use procfs::net::{self, TcpState};
    use procfs::process::{self, FDTarget, Process};

    pub(super) fn has_open(pid: u32, file: &str) -> bool {
        has_any(pid, &[FDTarget::Path(file.into())])
    }

    pub(super) fn listens_on(pid: u32, port: u16) -> bool {
        has_any(pid, &sockets(port))
    }

    pub(super) fn listener(port: u16) -> Option<u32> {
        let sockets = sockets(port);
        if sockets.is_empty() {
            return None;
        }

        let processes = process::all_processes().ok()?.flatten();
        processes.map(|process| process.pid.cast_unsigned()).find(|pid| has_any(*pid, &sockets))
    }

    fn has_any(pid: u32, targets: &[FDTarget]) -> bool {
        let open = Process::new(pid.cast_signed()).and_then(|process| process.fd());
        open.is_ok_and(|open| open.flatten().any(|descriptor| targets.contains(&descriptor.target)))
    }

    /// Returns the sockets that listen on the port.
    fn sockets(port: u16) -> Vec<FDTarget> {
        let all = [net::tcp(), net::tcp6()].into_iter().flatten().flatten();
        all.filter(|socket| socket.state == TcpState::Listen && socket.local_address.port() == port)
            .map(|socket| FDTarget::Socket(socket.inode))
            .collect()
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use crate::program;

    pub(super) fn has_open(pid: u32, file: &str) -> bool {
        lsof(&["-a", "-p", &pid.to_string(), "--", file]).contains(&pid)
    }

    pub(super) fn listens_on(pid: u32, port: u16) -> bool {
        listeners(port).contains(&pid)
    }

    pub(super) fn listener(port: u16) -> Option<u32> {
        listeners(port).first().copied()
    }

    fn listeners(port: u16) -> Vec<u32> {
        lsof(&[&format!("-iTCP:{port}"), "-sTCP:LISTEN"])
    }

    /// Returns the ids of the processes that `lsof` selects. It fails if there are none.
    fn lsof(selection: &[&str]) -> Vec<u32> {
        let arguments = [&["-t", "-n", "-P"], selection].concat();
        let pids = program::output("/usr/sbin/lsof", &arguments).unwrap_or_default();
        pids.lines().filter_map(|pid| pid.parse().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn an_open_file_and_a_listening_port_are_traced_to_this_process() {
        let pid = std::process::id();
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().canonicalize().unwrap();
        assert!(has_open(pid, &path));
        assert!(!has_open(pid, &path.with_extension("other")));

        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = socket.local_addr().unwrap().port();
        assert!(listens_on(pid, port));
        assert!(!listens_on(std::os::unix::process::parent_id(), port));
        assert!(listener(port).is_some());
    }
}
