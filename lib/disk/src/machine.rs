//! Queries the operating system for the boot id, the address space limit and free disk space.

use std::fs;
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit};

use crate::fault::{Fault, OrFault};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Returns the kernel's boot id. If it changes, the machine has rebooted, and all unsynced pages
/// have been lost.
pub fn boot_id() -> Result<String, Fault> {
    let path = Path::new(BOOT_ID);
    Ok(fs::read_to_string(path).or_fault("read boot id", path)?.trim().to_owned())
}

/// The address space that Linux gives a process on most machines. Some have more.
const ADDRESSES: u64 = 1 << 47;

/// Returns how many bytes this process may map: `ulimit -v`, or all that the CPU can address.
pub fn addresses() -> u64 {
    getrlimit(Resource::RLIMIT_AS).map_or(ADDRESSES, |(soft, _)| soft.min(ADDRESSES))
}

/// The capacity and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The size of the file system.
    pub total_bytes: u64,
    /// The space that is available to an unprivileged process.
    pub free_bytes: u64,
}

/// Returns the capacity and free space of the file system that contains `path`.
pub fn space(path: &Path) -> Result<Space, Fault> {
    let stat = nix::sys::statvfs::statvfs(path)
        .map_err(|errno| Fault::io("measure free space", path, errno.into()))?;
    let block = stat.fragment_size();
    Ok(Space { total_bytes: block * stat.blocks(), free_bytes: block * stat.blocks_available() })
}
