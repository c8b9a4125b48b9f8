//! Reports the machine's boot id, and the sizes of its pages, memory and address space.

use std::{fs, io};

use nix::unistd::{SysconfVar, sysconf};

use crate::usage::stat_field;
use crate::{IS_LINUX, program};

/// The file or the kernel variable that has the boot id.
pub const BOOT_ID_SOURCE: &str =
    if IS_LINUX { "/proc/sys/kernel/random/boot_id" } else { "kern.bootsessionuuid" };

/// The address space of a process on most machines. Some have more.
const ADDRESS_SPACE_BYTES: u64 = 1 << 47;

/// The field of `/proc/self/stat` with the address of the main thread's stack.
const START_STACK_FIELD: usize = 28;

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
pub fn memory_bytes() -> Option<u64> {
    if !IS_LINUX {
        return program::output("/usr/sbin/sysctl", &["-n", "hw.memsize"]).ok()?.parse().ok();
    }
    total_memory_bytes(&fs::read_to_string("/proc/meminfo").ok()?)
}

fn total_memory_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib << 10)
}

/// Returns how many bytes a process can address, up to 128 TiB.
pub fn address_space_bytes() -> u64 {
    if !cfg!(all(target_os = "linux", target_arch = "aarch64")) {
        return ADDRESS_SPACE_BYTES;
    }
    // Some ARM64 kernels have only 39 or 42 address bits, and no call reports that. The kernel puts
    // the main thread's stack at the top of the address space.
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let stack = stat_field(&stat, START_STACK_FIELD).filter(|address| *address != 0);
    stack.map_or(ADDRESS_SPACE_BYTES, u64::next_power_of_two).min(ADDRESS_SPACE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn physical_memory_is_reported_in_bytes() {
        let meminfo = "MemTotal:        4194304 kB\nMemFree:            1024 kB\n";
        assert_eq!(total_memory_bytes(meminfo), Some(4 << 30));
        assert!(memory_bytes().is_some());
    }
}
