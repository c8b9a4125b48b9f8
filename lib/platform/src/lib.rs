//! The operating system calls that differ between Linux and macOS.
//!
//! No other product code tests for the operating system or reads `/proc`. Where macOS lacks a call,
//! a function does nothing if it only saves time or memory, and otherwise runs one of the system's
//! programs. The macOS versions have no `unsafe` code, because no test runs on macOS.
//!
//! * [`machine`] has the boot id, the page size and the size of the address space.
//! * [`page_cache`] bypasses and steers the page cache.
//! * [`current`] changes the settings of this process, [`usage`] measures it, and [`cgroup`] finds
//!   its memory limit.
//! * [`process`] lists processes, and [`descriptors`] finds their files and ports.
//! * [`signal`] reads blocked signals.

pub mod cgroup;
pub mod current;
pub mod descriptors;
pub mod machine;
pub mod page_cache;
pub mod process;
mod program;
pub mod signal;
pub mod usage;

/// A branch on this, unlike a `cfg` attribute, lets every build check both versions. Code that uses
/// `procfs` needs the attribute, because that crate builds only on Linux.
const IS_LINUX: bool = cfg!(target_os = "linux");
