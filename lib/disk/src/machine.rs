//! Queries the operating system for the boot id, the address space limit and free disk space.

use std::path::Path;

use nix::sys::resource::{Resource, getrlimit};
use platform::machine::{BOOT_ID_SOURCE, address_space_bytes};

use crate::fault::{Fault, OrFault};

/// Returns the kernel's boot id. If it changes, the machine has rebooted, and all unsynced pages
/// have been lost.
pub fn boot_id() -> Result<String, Fault> {
    platform::machine::boot_id().or_fault("read boot id", Path::new(BOOT_ID_SOURCE))
}

/// Returns how many bytes this process may map: `ulimit -v`, or all that the CPU can address.
pub fn addresses() -> u64 {
    let all = address_space_bytes();
    getrlimit(Resource::RLIMIT_AS).map_or(all, |(soft, _)| soft.min(all))
}

/// A start, a snapshot and a shrink each create a few files and folders.
const INODES_MIN: nix::libc::fsfilcnt_t = 16;

/// The capacity and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The size of the file system.
    pub total_bytes: u64,
    /// The space that is available to an unprivileged process. It is 0 if the inodes run out.
    pub free_bytes: u64,
}

/// Returns the capacity and free space of the file system that contains `path`.
pub fn space(path: &Path) -> Result<Space, Fault> {
    let stat = nix::sys::statvfs::statvfs(path)
        .map_err(|errno| Fault::io("measure free space", path, errno.into()))?;
    let block = stat.fragment_size();
    // A file system without a limit on inodes reports a total of 0.
    let lacks_inodes = stat.files() > 0 && stat.files_available() < INODES_MIN;
    Ok(Space {
        total_bytes: bytes_in(stat.blocks(), block),
        free_bytes: if lacks_inodes { 0 } else { bytes_in(stat.blocks_available(), block) },
    })
}

/// The width of a count of blocks differs between systems.
fn bytes_in(blocks: impl Into<u64>, block_bytes: u64) -> u64 {
    blocks.into() * block_bytes
}
