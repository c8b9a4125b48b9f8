//! Reads blocked signals, and reports which signals are ignored or pending.

use std::fmt::Display;
use std::{fs, io};

use nix::sys::signal::{SigSet, Signal};

use crate::IS_LINUX;

/// Whether this system reports the [`pending`] signals of a process.
pub const CAN_READ_PENDING: bool = IS_LINUX;

/// Whether this process ignores a signal that it has read. Linux queues a blocked signal even if it
/// is ignored. macOS discards it.
pub fn is_ignored(signal: Signal) -> bool {
    in_status("self", "SigIgn:").contains(signal)
}

/// Returns the blocked signals that were sent to the process, and that it has not read.
pub fn pending(pid: u32) -> SigSet {
    in_status(pid, "ShdPnd:")
}

/// Reads a set of signals from Linux's status file of a process. It is empty on other systems.
fn in_status(process: impl Display, field: &str) -> SigSet {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix(field));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    Signal::iterator().filter(|signal| mask & (1 << (*signal as i32 - 1)) != 0).collect()
}

/// Returns a function that waits for one of `signals`, and tells whether the kernel sent it.
#[cfg(target_os = "linux")]
pub fn reader(signals: SigSet) -> io::Result<impl Fn() -> Option<(Signal, bool)>> {
    use nix::sys::signalfd::{SfdFlags, SignalFd};

    let queue = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)?;
    Ok(move || {
        let info = queue.read_signal().ok()??;
        let signal = Signal::try_from(info.ssi_signo.cast_signed()).ok()?;
        Some((signal, info.ssi_code == nix::libc::SI_KERNEL))
    })
}

/// Returns a function that waits for one of `signals`, and guesses whether the kernel sent it.
///
/// `sigwait` does not name the sender, so this assumes that a terminal's keys sent their signals.
#[cfg(not(target_os = "linux"))]
pub fn reader(signals: SigSet) -> io::Result<impl Fn() -> Option<(Signal, bool)>> {
    let has_terminal = crate::current::has_terminal();
    Ok(move || {
        let signal = signals.wait().ok()?;
        Some((signal, has_terminal && signal != Signal::SIGHUP))
    })
}
