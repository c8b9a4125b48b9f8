//! Finds the processes that have a file open or listen on a port, with `/proc` or with `lsof`.
//!
//! Only root sees the descriptors of other users' processes.

use std::fs;
use std::path::Path;

use crate::{IS_LINUX, program};

/// Whether the process has the file at this canonical path open.
pub fn has_open(pid: u32, file: &Path) -> bool {
    if IS_LINUX {
        has_descriptor(pid, file)
    } else {
        lsof(&["-a", "-p", &pid.to_string(), "--", &file.to_string_lossy()]).contains(&pid)
    }
}

/// Whether the process listens on the TCP port.
pub fn listens_on(pid: u32, port: u16) -> bool {
    if IS_LINUX {
        sockets(port).iter().any(|socket| has_descriptor(pid, socket.as_ref()))
    } else {
        lsof_listeners(port).contains(&pid)
    }
}

/// Returns the id of a process that listens on the TCP port.
pub fn listener(port: u16) -> Option<u32> {
    if !IS_LINUX {
        return lsof_listeners(port).first().copied();
    }
    let socket = sockets(port).into_iter().next()?;
    let entries = fs::read_dir("/proc").ok()?.flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.find(|pid| has_descriptor(*pid, socket.as_ref()))
}

/// Whether a link in `/proc/PID/fd` points to `file`, which may be a path or `socket:[INODE]`.
fn has_descriptor(pid: u32, file: &Path) -> bool {
    let Ok(open) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    open.flatten().any(|entry| fs::read_link(entry.path()).is_ok_and(|target| target == file))
}

/// Returns the sockets that listen on the port, as `/proc/PID/fd` names them.
fn sockets(port: u16) -> Vec<String> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    let lines = tables.iter().flatten().flat_map(|table| table.lines());
    lines.filter_map(|line| Some(format!("socket:[{}]", listening_inode(line, port)?))).collect()
}

/// Parses a line of `/proc/net/tcp`, and returns the socket's inode if it listens on the port.
fn listening_inode(line: &str, port: u16) -> Option<u64> {
    const LISTEN: &str = "0A";
    let mut fields = line.split_ascii_whitespace();
    let local = fields.nth(1)?;
    let state = fields.nth(1)?;
    let inode = fields.nth(5)?;
    let (_, hex) = local.rsplit_once(':')?;
    let here = u16::from_str_radix(hex, 16).ok()? == port;
    if here && state == LISTEN { inode.parse().ok() } else { None }
}

fn lsof_listeners(port: u16) -> Vec<u32> {
    lsof(&[&format!("-iTCP:{port}"), "-sTCP:LISTEN"])
}

/// Returns the ids of the processes that `lsof` selects. It fails if there are none.
fn lsof(selection: &[&str]) -> Vec<u32> {
    let arguments = [&["-t", "-n", "-P"], selection].concat();
    let pids = program::output("/usr/sbin/lsof", &arguments).unwrap_or_default();
    pids.lines().filter_map(|pid| pid.parse().ok()).collect()
}
