//! Reports the machine's boot id, and the sizes of its pages, memory and address space.

use std::{fs, io};

use nix::unistd::{SysconfVar, sysconf};

use crate::{IS_LINUX, program};

/// The file or the kernel variable that has the boot id.
pub const BOOT_ID_SOURCE: &str =
    if IS_LINUX { "/proc/sys/kernel/random/boot_id" } else { "kern.bootsessionuuid" };

/// The address space of a process on most machines. Some have more.
const ADDRESS_SPACE_BYTES: u64 = 1 << 47;

/// Returns the random id that the kernel picks at each boot.
pub fn boot_id() -> io::Result<String> {
    if IS_LINUX {
        Ok(fs::read_to_string(BOOT_ID_SOURCE)?.trim().to_owned())
    } else {
        program::output("/usr/sbin/sysctl", &["-n", BOOT_ID_SOURCE])
    }
}

/// Returns the size of a page of memory, which is a power of two.
pub fn page_bytes() -> usize {
    let bytes = sysconf(SysconfVar::PAGE_SIZE).ok().flatten();
    bytes.and_then(|bytes| usize::try_from(bytes).ok()).expect("POSIX requires a page size")
}

/// Returns the size of the machine's physical memory.
#[cfg(target_os = "linux")]
pub fn memory_bytes() -> Option<u64> {
    use procfs::{Current, Meminfo};

    Some(Meminfo::current().ok()?.mem_total)
}

/// Returns the size of the machine's physical memory.
#[cfg(not(target_os = "linux"))]
pub fn memory_bytes() -> Option<u64> {
    program::output("/usr/sbin/sysctl", &["-n", "hw.memsize"]).ok()?.parse().ok()
}

/// Returns how many bytes a process can address, up to 128 TiB.
pub fn address_space_bytes() -> u64 {
    // Some ARM64 kernels have only 39 or 42 address bits, and no call reports that. The kernel puts
    // the main thread's stack at the top of the address space.
    #[cfg(target_os = "linux")]
    if cfg!(target_arch = "aarch64")
        && let Ok(stat) = procfs::process::Process::myself().and_then(|process| process.stat())
        && stat.startstack != 0
    {
        return stat.startstack.next_power_of_two().min(ADDRESS_SPACE_BYTES);
    }
    ADDRESS_SPACE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn physical_memory_is_reported_in_bytes() {
        // Counted in KiB, less than 128 GiB would stay below this.
        assert!(memory_bytes().unwrap() > 128 << 20);
    }
}
