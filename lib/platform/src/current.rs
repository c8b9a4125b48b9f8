//! Reads and changes the settings of this process.

use std::ffi::OsStr;
use std::fs::File;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::PathBuf;
use std::{env, io};

#[cfg(target_os = "linux")]
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, setgid, setuid};

use crate::IS_LINUX;

/// Whether [`adopt_orphans`] has an effect on this system.
pub const CAN_ADOPT_ORPHANS: bool = IS_LINUX;

/// `OPEN_MAX` of macOS, which may reject a higher soft limit even if there is no hard limit.
const MACOS_OPEN_FILES_MAX: u64 = 10_240;

/// Makes this process the parent of its descendants whose own parent exits.
pub fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    let _unsupported_by_emulators = prctl::set_child_subreaper(true);
}

/// Makes root's process act as this user for good, with the user's groups. On macOS, it keeps its
/// supplementary groups.
pub fn become_user(name: &str, uid: Uid, gid: Gid) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    nix::unistd::initgroups(&std::ffi::CString::new(name)?, gid)?;
    #[cfg(not(target_os = "linux"))]
    let _only_for_groups = name;

    setgid(gid)?;
    Ok(setuid(uid)?)
}

/// Sends a message to the service manager's socket. A leading `@` marks one of Linux's abstract
/// names.
pub fn notify(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// Turns off transparent huge pages, which only Linux has.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    let _only_costs_memory = prctl::set_thp_disable(true);
}

/// Sets the name that Linux lists this process under.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the name is fixed"))]
pub fn set_name(name: &str) {
    #[cfg(target_os = "linux")]
    let _cosmetic = std::ffi::CString::new(name).map(|name| prctl::set_name(&name));
}

/// Requests SIGTERM for when the parent exits. Only Linux sends it, so the caller must also poll
/// the parent's id.
pub fn terminate_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    prctl::set_pdeathsig(nix::sys::signal::Signal::SIGTERM)?;
    Ok(())
}

/// Raises the open file limit as far as possible and returns it, or `None` if it cannot be read.
pub fn raise_open_file_limit() -> Option<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let highest = if IS_LINUX { hard } else { hard.min(MACOS_OPEN_FILES_MAX) };
    let is_raised = soft < highest && setrlimit(Resource::RLIMIT_NOFILE, highest, hard).is_ok();
    Some(if is_raised { highest } else { soft })
}

/// Returns the path of this program. Linux's link also works after an upgrade replaces the file.
pub fn executable() -> PathBuf {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        return link;
    }
    env::current_exe().unwrap_or_else(|_| env::args_os().next().unwrap_or_default().into())
}

/// Whether this process has a controlling terminal.
pub fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}
