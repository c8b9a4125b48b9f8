//! Starts the command with the stdin, the signal mask and the terminal that rdbctl was given.

use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::{env, io};

use nix::libc::STDIN_FILENO;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawnp};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpgrp, getsid, setsid};
use platform::current::has_terminal;

use crate::channel::Start;
use crate::signals::{self, ENDING};

/// The command's first process.
pub(crate) struct Spawned {
    pub(crate) pid: Pid,
    pub(crate) session: Pid,
    /// rdbctl's process group, if the command started in it.
    pub(crate) shared_group: Option<Pid>,
}

/// Starts the command, and moves this process to a new session, where signals to rdbctl's process
/// group do not reach it.
///
/// With a terminal, the command stays in rdbctl's process group, and so is part of the shell's job.
/// Otherwise it gets its own, so that a signal to rdbctl's group does not reach it twice.
pub(crate) fn spawn(start: &Start) -> io::Result<Spawned> {
    let mut mask = SigSet::thread_get_mask()?;
    for signal in &signals::forwarded() {
        if !start.blocked.contains(&(signal as i32)) {
            mask.remove(signal);
        }
    }
    // The command would miss a Ctrl-C from before its start, so that ends this process.
    signals::deliver_pending(ENDING.into_iter().filter(|signal| !mask.contains(*signal)).collect());

    if !has_terminal() {
        let session = setsid()?;
        let pid = execute(start, &mask, PosixSpawnFlags::POSIX_SPAWN_SETPGROUP)?;
        return Ok(Spawned { pid, session, shared_group: None });
    }

    // The command inherits the process group, so it starts before this process leaves that.
    let session = getsid(None)?;
    let shared_group = Some(getpgrp());
    let pid = execute(start, &mask, PosixSpawnFlags::empty())?;
    setsid()?;
    Ok(Spawned { pid, session, shared_group })
}

/// Unlike `std::process::Command`, `posix_spawnp` can set the signal mask.
fn execute(start: &Start, mask: &SigSet, flags: PosixSpawnFlags) -> io::Result<Pid> {
    let mut attributes = PosixSpawnAttr::init()?;
    attributes.set_flags(
        flags | PosixSpawnFlags::POSIX_SPAWN_SETSIGMASK | PosixSpawnFlags::POSIX_SPAWN_SETSIGDEF,
    )?;
    attributes.set_sigmask(mask)?;
    // Rust's runtime ignores SIGPIPE.
    attributes.set_sigdefault(&Signal::SIGPIPE.into())?;

    let mut files = PosixSpawnFileActions::init()?;
    files.add_dup2(start.stdin, STDIN_FILENO)?;
    files.add_close(start.stdin)?;

    let arguments = c_strings(&start.command)?;
    let variables = env::vars_os().map(|(name, value)| [name, value].join(OsStr::new("=")));
    let program = arguments.first().ok_or(io::ErrorKind::InvalidInput)?;
    Ok(posix_spawnp(program, &files, &attributes, &arguments, &c_strings(variables)?)?)
}

fn c_strings(texts: impl IntoIterator<Item: AsRef<OsStr>>) -> io::Result<Vec<CString>> {
    texts.into_iter().map(|text| Ok(CString::new(text.as_ref().as_bytes())?)).collect()
}
